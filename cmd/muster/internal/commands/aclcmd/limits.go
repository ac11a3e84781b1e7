package aclcmd

import "time"

// lockoutTimeout limits the API requests that lockoutWarning makes, so that an optional warning
// does not block the ACL change itself.
const lockoutTimeout = 3 * time.Second
