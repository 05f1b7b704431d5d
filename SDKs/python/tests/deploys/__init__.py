"""Random workflow programs under random deploys. test_random_deploys.py runs them."""
