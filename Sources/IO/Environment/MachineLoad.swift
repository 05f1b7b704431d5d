import FlotillaPOSIX

/// How busy the machine is.
public enum MachineLoad {
    /// How many there are that work; zero where the system does not say.
    package static var processors: Int { max(0, Int(sysconf(Int32(_SC_NPROCESSORS_ONLN)))) }

    /// Returns the share of CPUs that were busy over the last minute, from 0 to 1, or 0 if it is unavailable.
    ///
    /// The value is based on the system's load average, which also counts tasks that wait for the disk.
    public static func share() -> Double {
        var average = 0.0
        guard getloadavg(&average, 1) == 1, processors > 0 else { return 0 }
        return min(1, max(0, average / Double(processors)))
    }
}
