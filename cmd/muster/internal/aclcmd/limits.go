package aclcmd

import "time"

// lockoutTimeout limits the lookups for a warning, which must not hold up the change itself.
const lockoutTimeout = 3 * time.Second
