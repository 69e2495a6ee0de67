package main

func alertCommands() []command { return nil }
