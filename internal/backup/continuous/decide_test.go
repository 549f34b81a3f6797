package continuous

import "testing"

func TestDecide(t *testing.T) {
	type o = observation
	for name, c := range map[string]struct {
		seen   o
		action action
		reason string
	}{
		"restart":                         {o{log: logContinues, sameData: true}, resume, ""},
		"leader again":                    {o{log: logContinues, fenced: true}, resume, ""},
		"compacted before it was shipped": {o{log: logContinues, gap: true}, begin, reasonGap},
		"long outage":                     {o{log: logUnknown, sameData: true}, begin, reasonGap},
		"long outage of a cluster":        {o{log: logUnknown, sameData: true, shared: true, fenced: true}, begin, reasonGap},
		"taken over":                      {o{log: logDiffers, sameData: true, shared: true, fenced: true}, yield, ""},
		"taken over, then compacted":      {o{log: logUnknown, sameData: true, shared: true, fenced: true, lost: true}, yield, ""},
		"taken over by a copy":            {o{log: logUnknown, sameData: true, fenced: true}, yield, ""},
		"taken over, then restarted":      {o{log: logUnknown, sameData: true, written: true, lostBefore: true}, begin, reasonDiverged},
		"restored":                        {o{log: logDiffers, restored: true, damaged: true}, begin, reasonRestored},
		"restored, then taken over":       {o{log: logDiffers, restored: true, fenced: true}, yield, ""},
		"own backup is damaged":           {o{log: logContinues, damaged: true}, begin, reasonDamaged},
		"damage hides the name":           {o{log: logDiffers, damaged: true, nameless: true}, begin, reasonDamaged},
		"another's backup is damaged":     {o{log: logDiffers, damaged: true}, contest, reasonDiverged},
		"backup of an empty store":        {o{log: logDiffers, empty: true}, begin, reasonFirst},
		"migrated again":                  {o{log: logDiffers, sameData: true, written: true, imported: true}, begin, reasonImported},
		"a cluster migrated again":        {o{log: logDiffers, written: true, migrated: true}, begin, reasonImported},
		"old copy of the data":            {o{log: logDiffers, sameData: true, written: true}, begin, reasonDiverged},
		"emptied under the same name":     {o{log: logDiffers, sameData: true}, contest, reasonDiverged},
		"other data":                      {o{log: logUnknown, written: true}, contest, reasonDiverged},
	} {
		if action, reason := decide(c.seen); action != c.action || reason != c.reason {
			t.Errorf("%s: action %d, %q; want %d, %q", name, action, reason, c.action, c.reason)
		}
	}
}
