package witness_test

import _ "github.com/keelson-io/keelson/internal/cluster/witnessbucket" // the tests of Store use real directories
