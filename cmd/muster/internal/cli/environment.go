package cli

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// variable looks up an environment setting. It returns the value of MUSTER_<name>, or that of
// CONSUL_<name> if the former is empty. It also returns the full name of that variable, for error
// messages.
func (c *Connection) variable(name string) (variable, value string) {
	lookup := c.lookup
	if lookup == nil {
		lookup = os.Getenv
	}
	for _, prefix := range []string{"MUSTER_", "CONSUL_"} {
		if value := lookup(prefix + name); value != "" {
			return prefix + name, value
		}
	}
	return "MUSTER_" + name, ""
}

// environment returns the value of MUSTER_<name>, or that of CONSUL_<name> if the former is empty.
func (c *Connection) environment(name string) string {
	_, value := c.variable(name)
	return value
}

// environmentBool parses the environment setting name as a Boolean. It returns defaultValue if the
// setting is empty.
func (c *Connection) environmentBool(name string, defaultValue bool) (bool, error) {
	variable, text := c.variable(name)
	if text == "" {
		return defaultValue, nil
	}
	value, err := strconv.ParseBool(text)
	if err != nil {
		return defaultValue, fmt.Errorf("the environment variable %s must be true or false, not %q", variable, text)
	}
	return value, nil
}

// Timeout returns the request timeout, which is also the idle timeout of streams.
func (c *Connection) Timeout() (time.Duration, error) {
	variable, text := c.variable("HTTP_TIMEOUT")
	if c.timeout != 0 || text == "" {
		return cmp.Or(c.timeout, requestTimeout), nil
	}
	limit, err := time.ParseDuration(text)
	if err != nil || limit <= 0 {
		return 0, fmt.Errorf(`the environment variable %s must be a positive duration such as "10s", not %q`, variable, text)
	}
	return limit, nil
}

// flagOrEnv returns the flag's value if it is set, and otherwise the environment setting.
func (c *Connection) flagOrEnv(given sharedString, name string) string {
	return cmp.Or(string(given), c.environment(name))
}

// AddressError wraps err in an error that reports the agent's address as invalid. If the address is
// from an environment variable, the error names the variable.
func (c *Connection) AddressError(err error) error {
	if variable, address := c.variable("HTTP_ADDR"); c.Address == "" && address != "" {
		return fmt.Errorf("invalid address %q in %s: %w", address, variable, err)
	}
	return fmt.Errorf("invalid address %q: %w", c.ServerAddress(), err)
}

// tlsVariables returns a suffix for error messages that names the TLS environment variables in
// effect, such as " (see MUSTER_CACERT)". It returns "" if there are none.
func (c *Connection) tlsVariables() string {
	var set []string
	for _, s := range []struct {
		flag sharedString
		name string
	}{
		{c.caFile, "CACERT"}, {c.caPath, "CAPATH"}, {c.clientCert, "CLIENT_CERT"}, {c.clientKey, "CLIENT_KEY"},
	} {
		if variable, value := c.variable(s.name); s.flag == "" && value != "" {
			set = append(set, variable)
		}
	}
	if set == nil {
		return ""
	}
	return " (see " + strings.Join(set, ", ") + ")"
}
