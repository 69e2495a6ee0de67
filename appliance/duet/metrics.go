package main

func metricsCommands() []command { return nil }
