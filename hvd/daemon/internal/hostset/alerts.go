package hostset

import (
	"encoding/json"

	"github.com/duet-ft/duet/hvd/hostcfg"
)

// Each channel of the alerts is one path, such as "alerts.mail", with an object as its value. So a
// channel has one version, and changes made on both hosts can't add up to half a channel.

func alertValues(a *hostcfg.Alerts) Values {
	b, _ := json.Marshal(a) // it has only strings and numbers
	return Values{}.merged(map[string]json.RawMessage{Alerts: b})
}

// alertsFile is the content of alerts.json.
func (v Values) alertsFile() []byte {
	top := map[string]json.RawMessage{Alerts: []byte("{}")}
	_ = json.Unmarshal(v.only(Alerts).object(), &top) // without alerts, the empty object stays
	return append(top[Alerts], '\n')
}

// checkedAlerts returns the alerts' values in canonical form.
func (v Values) checkedAlerts() (Values, error) {
	a, err := hostcfg.ParseAlerts(v.alertsFile())
	if err != nil {
		return nil, withoutPlace(err)
	}
	return alertValues(a), nil
}
