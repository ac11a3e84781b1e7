package migration

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"

	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/catalog/acl"
	"github.com/muster-sd/muster/health"
	"github.com/muster-sd/muster/health/prepared"
)

// Export is the query that returns [Contents]. The result always has the migration status, and the
// fields select which other rows to include.
type Export struct {
	// Objects selects the ACL objects and prepared queries.
	Objects bool `codec:"Objects"`
	Catalog bool `codec:"Catalog"`
}

// Contents holds the rows in Muster that "muster migrate" compares with Consul's data, except for
// KV entries. The rows include secrets.
type Contents struct {
	Status Status `codec:"Status"`
	// MaxValueSize is the size limit for KV values, in bytes, of the agent that serves the HTTP
	// request.
	MaxValueSize int64 `codec:"MaxValueSize"`

	Imported []Object           `codec:"Imported"`
	Policies []*acl.Policy      `codec:"Policies"`
	Roles    []*acl.Role        `codec:"Roles"`
	Methods  []*acl.AuthMethod  `codec:"Methods"`
	Rules    []*acl.BindingRule `codec:"Rules"`
	Tokens   []*acl.Token       `codec:"Tokens"`
	Queries  []*prepared.Query  `codec:"Queries"`

	Nodes    []*catalog.Node    `codec:"Nodes"`
	Services []*catalog.Service `codec:"Services"`
	Checks   []*health.Check    `codec:"Checks"`
}

// Marshal encodes a request or response of a migration as JSON. It omits zero fields and, unlike
// package encoding/json, reveals each [acl.Secret].
func Marshal(value any) ([]byte, error) {
	return jsonv2.Marshal(value, json.DefaultOptionsV1(), jsonv2.OmitZeroStructFields(true), revealSecrets)
}

var revealSecrets = jsonv2.WithMarshalers(jsonv2.MarshalToFunc(func(e *jsontext.Encoder, s acl.Secret) error {
	return e.WriteToken(jsontext.String(string(s)))
}))
