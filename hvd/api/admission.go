package api

import (
	"context"
	"net/http"
	"net/url"
)

// The answers of a host's admission policy.
const (
	AdmitAllow  = "allow"
	AdmitWait   = "wait"
	AdmitRefuse = "refuse"
)

// Admission is a host's answer to whether an action may proceed now.
type Admission struct {
	// Answer is "allow", "wait" or "refuse".
	Answer string `json:"answer"`
	// Reason and Text name what the action waits for, or why it is refused.
	Reason Reason `json:"reason,omitempty"`
	Text   string `json:"text,omitempty"`
	// Status is the HTTP status with which the action is refused.
	Status int `json:"status,omitempty"`
}

// Allowed reports whether the action may proceed now.
func (a Admission) Allowed() bool { return a.Answer == AdmitAllow }

// Refusal returns the error of a refused action, and nil for one that is allowed or waits.
func (a Admission) Refusal() *Error {
	if a.Answer != AdmitRefuse {
		return nil
	}
	return &Error{Status: a.Status, Reason: a.Reason, Line: a.Text}
}

// Err is Refusal as an error.
func (a Admission) Err() error {
	if refusal := a.Refusal(); refusal != nil {
		return refusal
	}
	return nil
}

// Waits returns what the action waits for, or "" if it doesn't wait.
func (a Admission) Waits() string {
	if a.Answer != AdmitWait {
		return ""
	}
	return a.Text
}

// The actions that a host's other programs ask its daemon about.
const (
	ActionRestartHost    = "restart-host"    // accept a user's request for a restart
	ActionReceiveUpdate  = "receive-update"  // write a bundle to the other slot
	ActionTryUpdate      = "try-update"      // accept a request to restart with that bundle
	ActionLeaveHost      = "leave-host"      // move the VMs off the host for a restart or rollback
	ActionContinueUpdate = "continue-update" // move them off for an update
	ActionRestoreHost    = "restore-host"    // accept a backup of a host, which needs a restart
	ActionTestHost       = "test-host"       // start the hardware test
	ActionContinueTest   = "continue-test"   // let that test run on

	// ActionReboot is the last step of a restart. Once it is allowed, the host starts no job for a
	// minute.
	ActionReboot = "reboot"
)

// Admit asks the host's admission policy about one of those actions.
func (c *Client) Admit(ctx context.Context, action string) (a Admission, err error) {
	return a, c.call(ctx, http.MethodPost, "/v1/host/admit/"+url.PathEscape(action), []byte("{}"), &a)
}
