package weak

import "testing"

func TestCommonPasswordsAreRecognized(t *testing.T) {
	for _, password := range []string{
		"password", "12345678", "veravera", " Vera2027!", "P@ssw0rd1", "trustno1", "Sunshine", "aaaaaaaaaaaa", "xk3!xk3!",
		"lmnopqrstu", "98765432", "Duet2027", "dragondragon", "qwertzuiop",
	} {
		if Check(password, "Vera") == nil {
			t.Errorf("%q is taken", password)
		}
	}
	for _, password := range []string{"quartz lantern 47", "the first one", "83920174650183", "dragon8392017465", "пароль для клиники", "k7Qm2xWp"} {
		if Check(password, "vera") != nil || Check(password, "") != nil {
			t.Errorf("%q is refused", password)
		}
	}
	if len(common()) < 7000 {
		t.Errorf("the list has %d entries", len(common()))
	}
}
