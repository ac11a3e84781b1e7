package enforce

import (
	"crypto/sha256"
	"fmt"

	"github.com/muster-sd/muster/catalog/acl"
)

// Visibility returns a hash of the ACL rules that apply to a token. Tokens with the same rules have
// the same hash, even if their policies have different names.
func Visibility(a *acl.Authorizer) string {
	granted, sum := a.Granted(), sha256.New()
	fmt.Fprintln(sum, granted.Open, granted.Management)
	for _, g := range granted.Grants {
		fmt.Fprintln(sum, len(g.Rules), g.Rules)
	}
	return string(sum.Sum(nil))
}
