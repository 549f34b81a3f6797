package tenant

import "testing"

// TestStateRules: what resume and restore do with a tenant that has one mark.
func TestStateRules(t *testing.T) {
	for _, tt := range []struct {
		mark, value              string
		keys                     int64
		resumes, forced, inPlace bool
	}{
		{markPrefix, "/a/", 0, true, true, false},
		{markPrefix, "/a/", 1, true, true, true},
		{markDue, dueNew, 1, true, true, false},
		{leaving, "id", 1, true, true, true},
		{moved, "id", 1, false, true, true},
		{arriving, "id", 0, false, false, false},
		{arriving, noMove, 0, true, true, false},
		{arriving, noMove, 1, false, true, false},
		{restoring, noMove, 0, false, true, true},
		{deleting, noMove, 0, false, false, false},
	} {
		tenant, got := &Tenant{marks: map[string][]string{tt.mark: {tt.value}}}, tt
		got.resumes, got.forced = tenant.allowResume(tt.keys, false) == nil, tenant.allowResume(tt.keys, true) == nil
		if got.inPlace = tenant.restoresInPlace(tt.keys); got != tt {
			t.Errorf("got %+v, want %+v", got, tt)
		}
	}
}
