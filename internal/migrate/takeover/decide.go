package takeover

// situation says who has the current data at an endpoint.
type situation int

const (
	nothing    situation = iota // neither kine nor keelson has data
	neverTaken                  // only kine has data
	handedBack                  // kine's table supersedes keelson's data
	pending                     // the table is fenced, but keelson has no newer data
	takenOver                   // keelson's data supersedes the table
	conflict                    // both may have writes that the other lacks
	dataLost                    // keelson has taken over, but its data is missing
	fileLost                    // keelson has data, but the file that locks kine out is missing
	tableLost                   // the rows of an export are missing; keelson's data is stale, but may be the last copy
	tableAlone                  // a fenced table was restored without the rest of its database
)

// fileStatus is what a file endpoint has on disk.
type fileStatus struct {
	table    tableState
	hasData  bool // in keelson's data directory
	exported bool // an export has moved such a directory away
}

func (s fileStatus) situation() situation {
	switch {
	case s.hasData && s.table == open:
		return conflict
	case s.hasData && s.table == missing:
		return fileLost
	case s.hasData:
		return takenOver
	case s.table == missing:
		return nothing
	case s.table == fenced:
		return pending
	case s.table == replaced:
		return dataLost
	case s.exported:
		return handedBack
	}
	return neverTaken
}

// status is what a database server has.
type status struct {
	table                tableState
	supersedes, position int64 // see stateTable
	unrecorded           bool  // stateTable has lost the position, but the log itself is retired

	// lookForLosses sets these where they matter.
	noStateTable, noRows bool
}

// kineIsCurrent reports whether kine's table supersedes keelson's log.
func (s status) kineIsCurrent() bool { return s.supersedes == s.position }

func (s status) situation() situation {
	switch hasData := s.position > 0; {
	case !hasData && s.table == missing:
		return nothing
	case !hasData && s.table == open:
		return neverTaken
	case !hasData && s.noStateTable:
		return tableAlone
	case !hasData && !s.kineIsCurrent():
		return dataLost
	case !s.kineIsCurrent() && s.table == open:
		return conflict
	case !s.kineIsCurrent():
		return takenOver
	case s.table == missing, s.noRows:
		return tableLost
	case s.table == open:
		return handedBack
	}
	return pending
}

// action is what HandBack does.
type action int

const (
	report  action = iota // change nothing
	refuse                // the same, but the endpoint explains the situation
	unfence               // let kine use its table as it is
	export                // replace the table's rows, and then unfence it
)

// planHandBack decides what HandBack does. said and err are its result for report and unfence.
func planHandBack(s situation, opt Export) (do action, said string, err error) {
	if opt.Source != nil {
		if s != nothing && !opt.Force {
			return report, "", refusef(wouldReplace)
		}
		return export, "", nil
	}
	mayLoseWrites := s == conflict || s == tableLost || s == tableAlone
	switch {
	case s == dataLost, mayLoseWrites && !opt.Force:
		return refuse, "", nil
	case s == nothing:
		return report, "", refusef(noData)
	case s == neverTaken:
		return report, "", refusef(onlyKine)
	case s == handedBack:
		return report, alreadyKines, nil
	case s != pending && s != tableAlone:
		return export, "", nil
	case opt.DryRun:
		return report, wouldUnfence, nil
	}
	return unfence, unfencedOnly, nil
}
