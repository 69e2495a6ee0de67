package login

import (
	"errors"
	"net/http"
	"slices"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/login/weak"
)

// policyKey is the entry of the accounts whose TOTP is set while the pair requires a second factor.
// As an account it is merged and backed up with the others, and 0.3.0 drops it instead of failing.
const policyKey = "(policy)"

// ErrTOTPRequired is the error for a login without a second factor, where the pair requires one.
var ErrTOTPRequired = errors.New("this pair requires a name, a password and a second factor for the web UI: " +
	"to add them, log in with your token by duet login, and run duet user password and duet user totp on")

// RequiresTOTP reports whether only a password with a code opens a session.
func (u *Users) RequiresTOTP() bool { return u != nil && u.accountsNow()[policyKey].TOTP.Value != "" }

// lacksCode reports whether the pair requires a code, and a session is opened without one.
func (u *Users) lacksCode(s session) bool { return u.RequiresTOTP() && s.account.TOTP.Value == "" }

// RequireTOTP sets that requirement. It refuses one that would leave no operator a way in.
func (u *Users) RequireTOTP(on bool) error {
	ready := func(user api.User) bool { return user.Role == api.RoleOperator && user.HasTOTP && user.MadeWith == "" }
	if on && !slices.ContainsFunc(u.List(), ready) {
		return api.Errorf(http.StatusBadRequest, "no operator has a second factor yet, so nobody could log in to the web UI: add one first")
	}
	return u.changeAccounts(true, func(all accounts) error {
		next := credential{Version: all[policyKey].TOTP.Version + 1}
		if on {
			next.Value = "required"
		}
		if next.Value != all[policyKey].TOTP.Value {
			all[policyKey] = account{TOTP: next}
		}
		return nil
	})
}

// PartnerIgnoresTOTP reports whether the requirement is missing in the partner's latest accounts.
func (u *Users) PartnerIgnoresTOTP() bool { return u.RequiresTOTP() && u.partnerIgnoresTOTP.Load() }

// Judge refuses a common new password from a browser. A script gets a warning instead, since it
// worked with earlier releases. user is empty for the host's password.
func (r Request) Judge(password, user string) (warning string, err error) {
	if password == "" || weak.Check(password, user) == nil {
		return "", nil
	}
	if r.Browser {
		return "", api.Errorf(http.StatusBadRequest, "%v", weak.ErrCommon)
	}
	return weak.ErrCommon.Error(), nil
}
