package takeover

import (
	"errors"
	"fmt"
	"testing"

	"github.com/keelson-io/keelson/internal/testaid"
)

func TestSituation(t *testing.T) {
	for s, want := range map[interface{ situation() situation }]situation{
		fileStatus{table: missing, exported: true}: nothing,
		fileStatus{table: open}:                    neverTaken,
		fileStatus{table: open, exported: true}:    handedBack,
		fileStatus{table: fenced}:                  pending,
		fileStatus{table: replaced}:                dataLost,
		fileStatus{table: missing, hasData: true}:  fileLost,
		fileStatus{table: open, hasData: true}:     conflict,
		fileStatus{table: fenced, hasData: true}:   takenOver,
		fileStatus{table: replaced, hasData: true}: takenOver,

		status{table: missing, supersedes: superseded}:                nothing,
		status{table: open, supersedes: 5}:                            neverTaken,
		status{table: fenced}:                                         pending,
		status{table: fenced, noStateTable: true}:                     tableAlone,
		status{table: fenced, supersedes: superseded}:                 dataLost,
		status{table: fenced, position: 5}:                            takenOver,
		status{table: missing, position: 5, supersedes: superseded}:   takenOver,
		status{table: open, position: 6, supersedes: 5}:               conflict,
		status{table: open, position: 5, supersedes: 5}:               handedBack,
		status{table: fenced, position: 5, supersedes: 5}:             pending,
		status{table: missing, position: 5, supersedes: 5}:            tableLost,
		status{table: open, position: 5, supersedes: 5, noRows: true}: tableLost,
	} {
		if got := s.situation(); got != want {
			t.Errorf("%+v: situation %d, want %d", s, got, want)
		}
	}
}

func TestPlanHandBack(t *testing.T) {
	options := [...]Export{{}, {Force: true}, {Force: true, DryRun: true}, {Source: keys{}}, {Source: keys{}, Force: true}}
	for s, actions := range map[situation][len(options)]action{
		nothing:    {refuse, refuse, refuse, export, export},
		neverTaken: {refuse, refuse, refuse, refuse, export},
		handedBack: {report, report, report, refuse, export},
		pending:    {unfence, unfence, report, refuse, export},
		takenOver:  {export, export, export, refuse, export},
		conflict:   {refuse, export, export, refuse, export},
		dataLost:   {refuse, refuse, refuse, refuse, export},
		fileLost:   {export, export, export, refuse, export},
		tableLost:  {refuse, export, export, refuse, export},
		tableAlone: {refuse, unfence, report, refuse, export},
	} {
		for i, want := range actions {
			got, _, err := planHandBack(s, options[i])
			if got == report && errors.Is(err, ErrRefused) {
				got = refuse
			}
			if got != want {
				t.Errorf("situation %d with %+v: action %d, want %d", s, options[i], got, want)
			}
		}
	}
}

func TestDatabaseRefusals(t *testing.T) {
	c := connection{state: tableName{quoted: `"` + stateTable + `"`}}
	var text string
	for _, found := range []situation{conflict, dataLost, tableLost, tableAlone} {
		text += fmt.Sprintln(c.refusal(found, status{position: 5}))
	}
	testaid.Transcript(t, text)
}
