package main

func Example_eachCallCountsOnce() {
	main()
	// Output:
	// even: 35
	// odd: 35
}
