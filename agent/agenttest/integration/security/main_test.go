// Package security_test tests ACLs, TLS, the audit log and request limits.
package security_test

import (
	"os"
	"testing"

	"github.com/muster-sd/muster/internal/testenv"
)

func TestMain(m *testing.M) { os.Exit(testenv.Run(m)) }
