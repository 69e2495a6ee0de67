package main

// settingsCommands change a host's settings, and set up its volume.
func settingsCommands() []command {
	return []command{
		{
			name: "volume check", short: "Show what the volume and its target are like",
			long: "Its exit status is 1 if no pair can work with them.", example: "duet volume check",
			json: true, run: checkVolume,
		},
	}
}
