package api

import (
	"context"
	"net/http"
	"net/url"
)

// MadeWithHost is User.MadeWith of a login that was made with the host's own password or token.
const MadeWithHost = "(host)"

// AccountChange changes a user's password or second factor.
type AccountChange struct {
	// Password and Code are the current ones, if the user has them. An operator's reset needs neither.
	Password string `json:"password,omitempty"`
	Code     string `json:"code,omitempty"`

	NewPassword string `json:"new_password,omitempty"` // from 8 characters to 72 bytes
	NewTOTP     string `json:"new_totp,omitempty"`     // the secret of a TOTPKey
	NewCode     string `json:"new_code,omitempty"`     // what the app shows for that secret
	RemoveTOTP  bool   `json:"remove_totp,omitempty"`
}

// AccountChanged is the answer to an AccountChange.
type AccountChanged struct {
	// Logins are the users that duet login has made with this user's password. They still work.
	Logins []string `json:"logins,omitempty"`
	// Pending says why the partner doesn't have the change yet.
	Pending string `json:"pending,omitempty"`
	// Warning is set if the new password is a common one. A browser's request is refused instead.
	Warning string `json:"warning,omitempty"`
}

// LoginPolicy is the pair's rule for logins to the web UI.
type LoginPolicy struct {
	// RequireTOTP admits only users with a password and a code. Tokens still work for the API.
	RequireTOTP bool `json:"require_totp"`
	// Pending says why the partner doesn't enforce that yet. A request leaves it out.
	Pending string `json:"pending,omitempty"`
}

// LoginPolicy returns the pair's.
func (c *Client) LoginPolicy(ctx context.Context) (p LoginPolicy, err error) {
	return p, c.call(ctx, http.MethodGet, "/v1/login-policy", nil, &p)
}

// SetLoginPolicy changes it on both hosts.
func (c *Client) SetLoginPolicy(ctx context.Context, p LoginPolicy) (LoginPolicy, error) {
	return post[LoginPolicy](ctx, c, "/v1/login-policy", p)
}

// TOTPKey is a new secret for an authenticator app. It counts once an AccountChange confirms it.
type TOTPKey struct {
	Secret string `json:"secret"` // in base32
	QR     string `json:"qr"`     // a data URL of the QR code
}

// NewLogin asks for a token for one of a user's computers.
type NewLogin struct {
	Computer string `json:"computer"` // becomes part of the login's name
}

// ChangeAccount changes the caller's own password or second factor.
func (c *Client) ChangeAccount(ctx context.Context, change AccountChange) (AccountChanged, error) {
	return post[AccountChanged](ctx, c, "/v1/account", change)
}

// ResetAccount is ChangeAccount for any user, by an operator.
func (c *Client) ResetAccount(ctx context.Context, name string, change AccountChange) (AccountChanged, error) {
	return post[AccountChanged](ctx, c, "/v1/users/"+url.PathEscape(name)+"/account", change)
}

// NewTOTPKey makes a secret for the caller's second factor.
func (c *Client) NewTOTPKey(ctx context.Context) (TOTPKey, error) {
	return post[TOTPKey](ctx, c, "/v1/account/totp", struct{}{})
}

// AddLogin returns a new user with the caller's role, and its token. It needs a client from
// OpenUserSession.
func (c *Client) AddLogin(ctx context.Context, computer string) (User, error) {
	return post[User](ctx, c, "/v1/account/logins", NewLogin{computer})
}

// EndLogin removes a user that AddLogin has made for the caller.
func (c *Client) EndLogin(ctx context.Context, name string) (r UserRemoved, err error) {
	return r, c.call(ctx, http.MethodDelete, "/v1/account/logins/"+url.PathEscape(name), nil, &r)
}
