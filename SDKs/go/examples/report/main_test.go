package main

func Example_aTriggeredScheduleWritesItsReport() {
	main()
	// Output:
	// fired now: north: 5000 cents
}
