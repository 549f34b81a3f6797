package pack

import "testing"

// TestIntentOfRun: a run has an intent only if all its versions are known to share it.
func TestIntentOfRun(t *testing.T) {
	for name, c := range map[string]struct {
		next Version // as stored
		want uint32
	}{
		"the same":                       {Version{Thinned: 2, Size: 2, Intent: 7}, 7},
		"another":                        {Version{Thinned: 2, Size: 2, Intent: 8}, 0},
		"thinned by an earlier release":  {Version{Thinned: 2}, 0},
		"extended by an earlier release": {Version{Thinned: 3, Size: 2, Intent: 7}, 0},
	} {
		run := Version{Thinned: 1, Intent: 7}
		c.next.Revision, c.next.Last = 1, 5
		(&cursor{pack: new(Pack)}).interpret(&c.next)
		if !run.absorb(&c.next) || run.Intent != c.want {
			t.Errorf("%s: %+v", name, run)
		}
	}
}
