package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// Roles of users.
const (
	// RoleViewer may see how the hosts and VMs are. It changes nothing, and sees nothing of what is inside a VM.
	RoleViewer = "viewer"
	// RoleOperator may do all that the host's own token and password may.
	RoleOperator = "operator"
)

// User is a person or a program with a token of its own, which is also its password at the host's page.
type User struct {
	Name  string    `json:"name"` // 1 to 32 of a-z, 0-9, '-', '.' and '_'
	Role  string    `json:"role"` // RoleViewer or RoleOperator
	Added time.Time `json:"added,omitzero"`
	// Token is only in the answer to AddUser: a host keeps its SHA-256.
	Token string `json:"token,omitempty"`
	// Pending is only in the answer to AddUser: why the partner doesn't have the user yet. It gets it
	// when it can.
	Pending string `json:"pending,omitempty"`
	// MadeWith marks a user that duet login has added: the name of the user whose password was
	// given, or MadeWithHost. AddUser takes only the latter.
	MadeWith string `json:"made_with,omitempty"`
	// HasPassword and HasTOTP tell how the user, or the one in MadeWith, logs in by name.
	HasPassword bool `json:"has_password,omitempty"`
	HasTOTP     bool `json:"has_totp,omitempty"`
}

// UserRemoved is the answer to the removal of a user.
type UserRemoved struct {
	// Pending says why the partner may still have the user. It removes it when it can.
	Pending string `json:"pending,omitempty"`
}

// Users returns the pair's users, by name.
func (c *Client) Users(ctx context.Context) (list []User, err error) {
	return list, c.call(ctx, http.MethodGet, "/v1/users", nil, &list)
}

// AddUser adds a user to the pair, and returns it with its token. The host makes the token if u has
// none; one that is given has 20 to 256 characters. The error has ReasonExists if the name or the
// token is in use.
func (c *Client) AddUser(ctx context.Context, u User) (User, error) {
	return post[User](ctx, c, "/v1/users", u)
}

// RemoveUser removes a user from the pair. Its token and its sessions end at once. The error has
// ReasonNotFound if there is no such user.
func (c *Client) RemoveUser(ctx context.Context, name string) error {
	_, err := c.DeleteUser(ctx, name)
	return err
}

// DeleteUser is RemoveUser, and also tells whether the partner has done so.
func (c *Client) DeleteUser(ctx context.Context, name string) (r UserRemoved, err error) {
	return r, c.call(ctx, http.MethodDelete, "/v1/users/"+url.PathEscape(name), nil, &r)
}
