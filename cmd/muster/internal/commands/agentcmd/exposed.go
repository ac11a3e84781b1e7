package agentcmd

import "github.com/muster-sd/muster/agent/config"

// exposureWarnings returns warnings about unprotected listeners that other hosts can reach.
func exposureWarnings(c *config.Config) []string {
	var out []string
	for _, e := range c.ExposuresGiven(len(c.Encrypt) > 0 && c.EncryptVerifyIncoming && c.EncryptVerifyOutgoing) {
		out = append(out, e.Problem+": "+e.Fix)
	}
	return out
}
