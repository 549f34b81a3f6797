package root_test

import (
	"testing"

	"github.com/keelson-io/keelson/internal/testaid/clitest"
)

func TestMain(m *testing.M) { clitest.Main(m) }
