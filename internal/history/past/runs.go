package past

import "slices"

// fillable reports whether another source may supply the versions of a run. Purged versions stay hidden.
func (s storedVersion) fillable() bool { return s.thinned > 0 && !s.purged }

func (c *indexedReader) hasRuns() bool {
	for _, versions := range c.versions {
		if slices.ContainsFunc(versions, storedVersion.fillable) {
			return true
		}
	}
	return false
}

// fillRuns replaces the thinned runs among a key's versions with the exact ones of a source that
// ends at the revision newest. The parts of a run that the source does not reach stay runs.
func fillRuns(versions, exact []storedVersion, newest int64) (filled []storedVersion) {
	if slices.ContainsFunc(exact, func(s storedVersion) bool { return s.thinned > 0 }) {
		return versions
	}
	for i, run := range versions {
		end := run.thinnedUntil
		if i+1 < len(versions) {
			end = min(end, versions[i+1].revision-1)
		}
		from, to := firstAfter(exact, run.revision-1), firstAfter(exact, end)
		if !run.fillable() || from >= to {
			filled = append(filled, run)
			continue
		}
		missing := max(run.thinned-int64(to-from), 1) // with two parts, the most that either has
		if first := exact[from].revision; first > run.revision {
			before := run
			before.thinned, before.thinnedUntil = min(missing, first-run.revision), first-1
			filled = append(filled, before)
		}
		filled = append(filled, exact[from:to]...)
		if end > newest {
			run.revision, run.time, run.thinned = newest+1, 0, min(missing, end-newest)
			filled = append(filled, run)
		}
	}
	return filled
}
