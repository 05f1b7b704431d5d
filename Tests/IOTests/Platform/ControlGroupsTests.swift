import Testing

@testable import FlotillaIO

@Suite struct ControlGroupsTests {
    private func groups(_ membership: String, _ files: [String: String]) -> ControlGroups {
        ControlGroups { $0 == "/proc/self/cgroup" ? membership : files[String($0.dropFirst("/sys/fs/cgroup/".count))] }
    }

    @Test("the lowest limit of a cgroup and its ancestors applies")
    func unified() {
        let files = [
            "cpu.max": "400000 100000\n", "a/cpu.max": "75000 50000\n", "a/b/cpu.max": "max 100000\n",
            "a/memory.max": "max\n", "a/b/memory.max": "4096\n",
        ]
        #expect(groups("0::/a/b\n", files).processors == 1_500 && groups("0::/a/b\n", files).memory == 4_096)
        #expect(groups("0::/\n", files).processors == 4_000 && groups("0::/\n", files).memory == nil)
    }

    @Test("a container with cgroups of version 1 has its limits at the root")
    func legacy() {
        let membership = "5:memory:/docker/1f\n4:cpu,cpuacct:/docker/1f\n"
        var files = ["cpu/cpu.cfs_quota_us": "50000\n", "cpu/cpu.cfs_period_us": "100000\n"]
        files["memory/memory.limit_in_bytes"] = "4096\n"
        #expect(groups(membership, files).processors == 500 && groups(membership, files).memory == 4_096)
        files["cpu/cpu.cfs_quota_us"] = "-1\n"
        #expect(groups(membership, files).processors == nil)
    }
}
