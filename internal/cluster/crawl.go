package cluster

// crawl asks all targets at once, and then the further targets that their answers name. Each key
// is asked once, and a slow target delays no other. The observations are in the order of discovery.
//
// ask chooses the call and its credentials, because connections made with Node.credentials
// authorize the certificate that they find.
func crawl[Target, Observation any, Key comparable](
	targets []Target, key func(Target) Key, ask func(Target) (Observation, []Target),
) (all []Observation) {
	type answer struct {
		index int
		seen  Observation
		more  []Target
	}
	answers, asked := make(chan answer), map[Key]bool{}
	for done := 0; ; done++ {
		for _, target := range targets {
			if asked[key(target)] {
				continue
			}
			asked[key(target)] = true
			a := answer{index: len(all)}
			all = append(all, a.seen)
			go func() {
				a.seen, a.more = ask(target)
				answers <- a
			}()
		}
		if done == len(all) {
			return all
		}
		a := <-answers
		all[a.index], targets = a.seen, a.more
	}
}

// byAddress is the key of a crawl over addresses.
func byAddress(address string) string { return address }
