package ticket

// Gate is the leader's side: it keeps writes with expired tickets out of the log. One goroutine owns it, the one that
// proposes entries. The zero value is ready for use.
type Gate struct {
	term      uint64
	withdrawn map[uint64]Ticket // in term, by sender; only senders whose link has broken are here
}

// Admit returns ErrExpired unless a leader of term may propose a batch with these receipts.
func (g *Gate) Admit(term uint64, receipts []byte) error {
	expired := false
	err := eachReceipt(receipts, func(r receipt) {
		expired = expired || r.Term != term || g.withdrawn[r.Sender].covers(r.Ticket)
	})
	if expired {
		return ErrExpired
	}
	return err
}

// Withdraw makes t expire, and all earlier tickets of its sender. The caller leads in the term of t.
func (g *Gate) Withdraw(t Ticket) {
	if g.term != t.Term || g.withdrawn == nil {
		g.term, g.withdrawn = t.Term, map[uint64]Ticket{}
	}
	if !g.withdrawn[t.Sender].covers(t) {
		g.withdrawn[t.Sender] = t
	}
}
