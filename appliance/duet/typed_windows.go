package main

// typed says whether somebody typed this command. Windows can't tell, so a script at a console
// needs --yes.
func typed() bool { return true }
