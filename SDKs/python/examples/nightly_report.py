"""A workflow that starts every night in a time zone. This script uses the blocking API, and fires it once now."""

import flotilla


@flotilla.step
def add_up(region: str) -> int:
    return len(region) * 1_000


@flotilla.step
def write(region: str, sales: int) -> str:
    return f"{region}: {sales} cents"


@flotilla.workflow(version=1)
async def nightly_report(region: str) -> str:
    return await write(region, await add_up(region))


def main() -> None:
    with flotilla.BlockingNode([nightly_report], memory=True) as node:
        schedule = node.set_schedule("reports", nightly_report, "north", cron="30 2 * * *", time_zone="Europe/Berlin")
        print(f"the next report is due at {schedule['next'][0]}")
        firing = node.control_schedule("reports", "trigger")["recent"][-1]
        print(f"fired now: {node.get_run(firing['workflow'], nightly_report).result()}")
        node.delete_schedule("reports")


if __name__ == "__main__":
    main()
