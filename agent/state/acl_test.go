package state

import (
	"bytes"
	"strings"
	"testing"

	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/internal/mvcc"
)

const (
	aclID     = "11111111-2222-4333-8444-555555555571"
	aclSecret = "11111111-2222-4333-8444-555555555572"
)

// TestTokensInArchives saves an ACL token in a snapshot file and restores it. The JSON dump of the
// snapshot must not contain the token's secret.
func TestTokensInArchives(t *testing.T) {
	m := NewMachine()
	management := acl.ManagementToken(aclID, aclSecret, "root", 1)
	m.Apply(entry(t, 1, acl.NewInstall(1, &management)))
	m.Apply(entry(t, 2, &acl.SetRole{Role: acl.Role{ID: "r", Name: "ops"}, Create: true}))
	var archive, printed bytes.Buffer
	if _, err := WriteSnapshotFile(&archive, m.View(), SnapshotFileMeta{}); err != nil {
		t.Fatal(err)
	}
	_, v, err := VerifySnapshotFile(&archive, nil)
	if err != nil {
		t.Fatal(err)
	}
	mustEqual(t, "from the archive", v, m.View())
	if a, err := v.ACL.Authorizer(aclSecret, 2, acl.Scope{}); err != nil || !a.Decide(acl.ACL, "", acl.Write).Allowed {
		t.Errorf("the restored token cannot manage: %v", err)
	}
	if err := v.WriteJSON(&printed); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(printed.String(), aclSecret) || !strings.Contains(printed.String(), `"Secret":"\u003chidden\u003e"`) && !strings.Contains(printed.String(), `"Secret":"<hidden>"`) {
		t.Errorf("the rows are printed as\n%s", printed.String())
	}
	found := map[string]int{}
	for _, a := range v.Inspect(InspectOptions{}).Types {
		found[a.Name] = a.Count
	}
	if found["ACLToken"] != 2 || found["ACLPolicy"] != 2 || found["ACLRole"] != 1 || found["Index"] == 0 {
		t.Errorf("the types are %v", found)
	}
}

// TestACLCommandsArePrepared checks that invalid ACL commands are rejected before the log, and that
// valid ones require the right protocol version.
func TestACLCommandsArePrepared(t *testing.T) {
	for _, c := range []struct {
		cmd     any
		version int
		want    string // text that the error must contain, or empty for no error
	}{
		{&acl.SetPolicy{Policy: acl.Policy{Name: "a", Rules: "key {"}}, 3, "Failed to parse ACL rules"},
		{&acl.SetRole{}, 3, "Invalid Role"},
		{&acl.SetToken{}, 3, "Invalid Token"},
		{&acl.Bootstrap{Token: acl.Token{Accessor: aclID}}, 3, "no SecretID is set"},
		{&acl.Bootstrap{Token: acl.ManagementToken(aclID, aclSecret, "", 1)}, 3, ""},
		{&acl.DeleteToken{}, 3, ""},
		{&acl.SetAuthMethod{Method: acl.AuthMethod{Name: "ci", Type: "jwt", Config: `{"JWKSURL": "https://ci.example"}`}}, 3, ""},
		{&acl.SetAuthMethod{Method: acl.AuthMethod{Name: "k8s", Type: "kubernetes", Config: `{"Host": "https://k8s.example", "ServiceAccountJWT": "x"}`}}, 3, ""},
	} {
		r := Prepare(c.cmd)
		if c.want == "" && r != nil || c.want != "" && (r == nil || r.Err.Code != mvcc.Invalid || !strings.Contains(r.Err.Text, c.want)) {
			t.Errorf("%T: %+v, want %q", c.cmd, r, c.want)
		}
		if version, err := Needs(nil).Of(mustEncode(t, c.cmd)); err != nil || version != c.version {
			t.Errorf("%T needs version %d, %v", c.cmd, version, err)
		}
	}
}

func TestRulesMayHaveNulls(t *testing.T) {
	for _, rules := range []string{
		`{"keyring": null, "key": null, "operator": "read"}`,
		`{"service": {"a": {"policy": "read", "intentions": null}}}`,
		`{"Keyring": null, "etcd_key": null, "namespace": null}`,
	} {
		if r := Prepare(&acl.SetPolicy{Policy: acl.Policy{ID: aclID, Name: "p", Rules: rules}, Create: true}); r != nil {
			t.Errorf("%s: %v", rules, r.Err)
		}
	}
}

func TestRoleNamesAreUniqueRegardlessOfCase(t *testing.T) {
	set := func(id, name string, create bool) *acl.SetRole {
		return &acl.SetRole{Role: acl.Role{ID: id, Name: name}, Create: create}
	}
	// Earlier releases accepted role names that differ only in case, and their log entries must
	// still apply.
	m := NewMachine()
	m.Apply(entry(t, 1, set("a", "Ops", true)))
	m.Apply(entry(t, 2, set("b", "OPS", true)))
	m.Apply(entry(t, 3, set("c", "dev", true)))
	if roles, _ := m.View().ACL.Roles(&acl.Roles{}, nil); len(roles) != 3 {
		t.Fatalf("the log created %d roles", len(roles))
	}
	for cmd, want := range map[*acl.SetRole]bool{
		set("d", "DEV", true): false, set("d", "ops", true): false, set("c", "ops", false): false, set("a", "ops", false): false,
		set("a", "Ops", false): true, set("b", "OPS", false): true, set("c", "Dev", false): true, set("d", "qa", true): true,
	} {
		if r := m.View().Admit(cmd); (r == nil) != want {
			t.Errorf("%+v: got %+v", cmd, r)
		}
	}
}
