package lineage

// IsPrepared reports whether the data comes straight from a restore or a reset.
func (r Record) IsPrepared() bool { return !r.Served && (r.Began == Restored || r.Began == Reset) }
