package postgres_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/keelson-io/keelson/internal/eventlog"
	"github.com/keelson-io/keelson/internal/storage/sqllog"
	"github.com/keelson-io/keelson/internal/testaid/sharedtest"
)

// TestRetiredWhileInDoubt: an instance that adopts a retired guard by raising it does not append.
func TestRetiredWhileInDoubt(t *testing.T) {
	log := suite.Opened(t, t.Name())
	batch := sharedtest.Put(eventlog.Head{}, "a")
	if _, err := log.DelayAppend(&batch); err != nil {
		t.Fatal(err)
	}
	execSQL(t, fmt.Sprintf("UPDATE %s.head SET fence = fence | %d", schema(t.Name()), int64(sqllog.Retired)))
	if err := log.Append(t.Context(), &batch); !errors.Is(err, eventlog.ErrFailed) {
		t.Errorf("Append: %v, want ErrFailed", err)
	}
}
