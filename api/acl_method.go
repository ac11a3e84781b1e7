package api

import (
	"bytes"
	"encoding/json"
	"net/http"
	"time"

	"github.com/muster-sd/muster/catalog/acl"
)

// authMethod is the JSON form of an auth method, in both requests and responses. List responses
// omit Config.
type authMethod struct {
	Name          string
	Type          string
	DisplayName   string   `json:",omitempty"`
	Description   string   `json:",omitempty"`
	MaxTokenTTL   lifetime `json:",omitzero"`
	TokenLocality string   `json:",omitempty"`
	// Config is a JSON object whose fields depend on Type.
	Config      json.RawMessage `json:",omitempty"`
	CreateIndex uint64
	ModifyIndex uint64
}

// lifetime is a [duration] that is encoded as a string in responses.
type lifetime struct{ duration }

// MarshalJSON returns a string such as "1h0m0s".
func (l lifetime) MarshalJSON() ([]byte, error) {
	return json.Marshal(durationText(time.Duration(l.duration)))
}

func newAuthMethod(m *acl.AuthMethod) *authMethod {
	out := newListedMethod(m)
	out.Config = json.RawMessage(m.Config)
	return out
}

func newListedMethod(m *acl.AuthMethod) *authMethod {
	return &authMethod{Name: m.Name, Type: m.Type, DisplayName: m.DisplayName, Description: m.Description, MaxTokenTTL: lifetime{duration(m.MaxTokenTTL)},
		TokenLocality: m.Locality, CreateIndex: m.CreateIndex, ModifyIndex: m.ModifyIndex}
}

func listAuthMethods(c *call) (any, error) { return serveList(c, &acl.AuthMethods{}, newListedMethod) }

func readAuthMethod(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingMethod)
	}
	return serveOne(c, &acl.AuthMethodQuery{Name: c.rest}, newAuthMethod, refuse(http.StatusNotFound, "Requested auth method does not exist: ACL not found"))
}

func createAuthMethod(c *call) (any, error) {
	body, err := c.decodeMethod()
	if err != nil {
		return nil, err
	}
	return c.setMethod(body, true)
}

func updateAuthMethod(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingMethod)
	}
	body, err := c.decodeMethod()
	if err != nil {
		return nil, err
	}
	if body.Name != "" && body.Name != c.rest {
		return nil, badRequest("Auth Method Name in URL and payload do not match")
	}
	body.Name = c.rest
	return c.setMethod(body, false)
}

func (c *call) decodeMethod() (*authMethod, error) {
	var body authMethod
	return &body, hintTenancy(c.decodeAs("AuthMethod decoding failed: ", &body))
}

func (c *call) setMethod(m *authMethod, create bool) (any, error) {
	var config bytes.Buffer
	if err := json.Compact(&config, m.Config); err != nil && len(m.Config) > 0 {
		return nil, badRequest("AuthMethod decoding failed: %v", err)
	}
	written, err := c.writeRow(&acl.SetAuthMethod{Create: create, Method: acl.AuthMethod{
		Name: m.Name, Type: m.Type, DisplayName: m.DisplayName, Description: m.Description,
		MaxTokenTTL: int64(m.MaxTokenTTL.duration), Locality: m.TokenLocality, Config: config.String(),
	}})
	if err != nil {
		return nil, err
	}
	reportACLWarnings(c, "auth method", m.Name, written.Method.Warnings())
	return newAuthMethod(written.Method), nil
}

func deleteAuthMethod(c *call) (any, error) {
	if c.rest == "" {
		return nil, badRequest(textMissingMethod)
	}
	return c.deleteRow(&acl.DeleteAuthMethod{Name: c.rest})
}
