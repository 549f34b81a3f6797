package embed

import (
	"testing"

	"github.com/sirupsen/logrus/hooks/test"

	"github.com/keelson-io/keelson/internal/testaid/certtest"
)

// Fixture has the functions of embedtest. That package imports this one, so TestMain passes them in.
var Fixture struct {
	Config, Joining func(dir string, i int, initial ...int) Config
	Configs         func(dir string, size int, changes ...func(*Config)) []Config
	WithPeerTLS     func(t *testing.T, cfg Config, ca *certtest.Authority, dir string) Config
	Start           func(*testing.T, Config) (*Server, *test.Hook)
}

// Settle takes the first step of a stop: the data is not opened again from here on.
func (s *Server) Settle() { s.backend.settle() }
