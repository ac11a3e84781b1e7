package cli

import "github.com/muster-sd/muster/api/client"

// Muster returns a client for the endpoints that Consul's client lacks.
func (c *Connection) Muster() (*client.Client, error) {
	config, err := c.Config()
	if err != nil {
		return nil, err
	}
	muster, err := client.New(config)
	switch {
	case err != nil:
		return nil, c.AddressError(err)
	case bool(c.Stale):
		return muster.Stale(), nil
	}
	return muster, nil
}
