package postgres

import "testing"

func TestTrustsAnyName(t *testing.T) {
	t.Setenv("HOME", t.TempDir()) // without a root.crt
	for params, want := range map[string]bool{
		"sslmode=verify-ca": true, "sslmode=verify-ca&sslrootcert=": true,
		"sslmode=verify-full": false, "sslrootcert=system": false, "sslmode=require": false, "sslmode=disable": false,
	} {
		s, err := parseURL("postgres://u@db/d?" + params)
		if err != nil || s.trustsAnyName() != want {
			t.Errorf("%s: want %v; %v", params, want, err)
		}
	}
}
