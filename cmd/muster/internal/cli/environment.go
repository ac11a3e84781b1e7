package cli

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// variable finds a setting in the environment: of MUSTER_<name> and CONSUL_<name>, the
// first that is set, and not empty, counts. It returns what the variable is called, too,
// so that errors name the one that people have to look at.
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

// environment is the value of a setting in the environment.
func (c *Connection) environment(name string) string {
	_, value := c.variable(name)
	return value
}

// environmentBool reads a setting that is true or false.
func (c *Connection) environmentBool(name string, missing bool) (bool, error) {
	variable, text := c.variable(name)
	if text == "" {
		return missing, nil
	}
	value, err := strconv.ParseBool(text)
	if err != nil {
		return missing, fmt.Errorf("the environment variable %s must be true or false, not %q", variable, text)
	}
	return value, nil
}

// Timeout is how long the agent may take to answer, or may send nothing in the middle of an answer.
func (c *Connection) Timeout() (time.Duration, error) {
	variable, text := c.variable("HTTP_TIMEOUT")
	if c.timeout != 0 || text == "" {
		return cmp.Or(c.timeout, requestTimeout), nil
	}
	limit, err := time.ParseDuration(text)
	if err != nil || limit <= 0 {
		return 0, fmt.Errorf(`the environment variable %s must be a duration above zero, as in "10s", not %q`, variable, text)
	}
	return limit, nil
}

// flagOrEnv is the flag, or else the environment.
func (c *Connection) flagOrEnv(given sharedString, name string) string {
	if given != "" {
		return string(given)
	}
	return c.environment(name)
}

// AddressError is the error of an address that no client can be made for.
func (c *Connection) AddressError(err error) error {
	if variable, address := c.variable("HTTP_ADDR"); c.Address == "" && address != "" {
		return fmt.Errorf("cannot use the address %q of %s: %w", address, variable, err)
	}
	return fmt.Errorf("cannot use the address %q: %w", c.ServerAddress(), err)
}

// tlsVariables names the variables that say how to use TLS where no flag does, in
// brackets; nothing if there are none.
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
