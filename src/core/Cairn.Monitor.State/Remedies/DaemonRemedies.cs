using Cairn.Maps;
using Cairn.Maps.Monitors;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Health;
using static Cairn.Monitor.State.Remedies.RemedyFactory;

namespace Cairn.Monitor.State.Remedies;

/// <summary>The remedies for problems of monitors, of OSD daemons and of their hosts.</summary>
internal sealed class DaemonRemedies(HealthInput input, OsdRemedies osds)
{
    /// <param name="daemon">A name such as "osd.3" or "mon.a".</param>
    public IEnumerable<Remedy> ForFailed(string daemon) =>
        daemon.StartsWith("osd.", StringComparison.Ordinal)
            ? osds.For(OsdRemedies.Parse(daemon))
            : ForDownMonitor(daemon);

    public IEnumerable<Remedy> ForNeverStarted(string osd)
    {
        DaemonSteps daemon = GetOsd(osd);
        RemedyStep activate = daemon.Create(HostAction.StartDaemon, "activate it", "cairn-bootstrap-osd --activate");
        yield return Safe($"Activate {osd}", activate);
        if (input.Map.Flags.HasFlag(OsdMapFlags.NoUp))
        {
            yield return PgRemedies.Unset("noup");
        }

        yield return Safe($"Remove {osd}", Run("osd rm", osd))
            .If(ConditionKind.DiskLost, "no disk was prepared for it", osd);
    }

    /// <summary>The OSD stores no data, so its restart affects no PG.</summary>
    public IEnumerable<Remedy> ForUnplaced(string osd)
    {
        DaemonSteps daemon = GetOsd(osd);
        RemedyStep correct = daemon.Create(HostAction.Manual, "correct crush_location in cairn.conf");
        return [Safe($"Correct the location of {osd}", Run("log", osd), correct, daemon.Restart())];
    }

    /// <summary>Only a person knows in which host the disk is.</summary>
    public IEnumerable<Remedy> ForHostMismatch(string osd)
    {
        DaemonSteps daemon = GetOsd(osd);
        string claimedHost = input.State.GetOsdRecord(OsdRemedies.Parse(osd)).ClaimedHost;
        RemedyStep move = Run("osd crush move", osd, $"host={claimedHost}", "root=default");
        RemedyStep correct = daemon.Create(HostAction.Manual, "correct crush_location in cairn.conf");
        return
        [
            Safe($"Move {osd} to {claimedHost}", move).If($"you have moved its disk to {claimedHost}"),
            Safe($"Correct the crush_location of {osd}", correct, Run("osd ok-to-stop", osd), daemon.Restart())
                .If("the CRUSH map is right"),
        ];
    }

    public static IEnumerable<Remedy> ForSilentOsds() =>
        [
            Safe(
                "Bring the OSDs' hosts back",
                Perform(HostAction.RestoreHost, "Check that they are running, and that they can reach the monitors")
            ),
        ];

    public static IEnumerable<Remedy> ForDownHost(string host) =>
        [Safe($"Bring {host} back", Perform(HostAction.RestoreHost, "Check its power and network", host: host))];

    public static IEnumerable<Remedy> ForSlowNetwork() =>
        [
            Safe(
                "Repair the network",
                Inspect("On the host that the slow pairs have in common, look for errors and drops", "ip -s link"),
                Manually("Replace the faulty cable or port, or relieve the link")
            ),
        ];

    public static IEnumerable<Remedy> ForNoOut(string osd) =>
        [Safe($"Unset noout on {osd}", Run("osd unset-group noout", osd)).If("the work on it is finished")];

    public static IEnumerable<Remedy> ForMaintenance(string host) =>
        [
            Safe($"End the maintenance of {host}", Run("host maintenance exit", host))
                .If("the work on it is finished, and its OSDs are up again"),
        ];

    public static IEnumerable<Remedy> ForCrashes(string[] ids) =>
        [
            .. ForEach(ids, static id => [Safe($"Review crash {id}", Run("crash info", id), Run("crash archive", id))]),
            Safe("Archive the reports", Run("crash archive", Flag("--all"))).If("you have reviewed them"),
        ];

    public static IEnumerable<Remedy> ForMixedVersions() =>
        [
            Risky(
                RemedyRisk.ReducesRedundancy,
                "Finish the upgrade",
                Run("versions"),
                Manually("Upgrade the remaining hosts, and restart their daemons, one host at a time")
            ),
        ];

    public static IEnumerable<Remedy> ForClockSkew() =>
        [
            Safe(
                "Synchronize the clocks",
                Run("mon stat").Noting("Compare the clocks of the monitors"),
                Manually("On each affected host, enable time synchronization", "timedatectl set-ntp true"),
                Manually("Correct the clock at once", "chronyc makestep")
            ),
        ];

    public IEnumerable<Remedy> ForFullMonitorDisk(string monitor)
    {
        DaemonSteps daemon = DaemonSteps.ForMonitor(input, monitor);
        RemedyStep free = daemon.Create(HostAction.Manual, "free up space on the file system of its data directory");
        return [Safe($"Make room for {monitor}", free)];
    }

    public IEnumerable<Remedy> ForJoiningMonitor(string monitor)
    {
        string name = monitor["mon.".Length..];
        RemedyStep start = Perform(
            HostAction.StartDaemon,
            "On its new host, create and start it",
            $"cairn-bootstrap-mon --id {name}",
            monitor
        );
        yield return Safe($"Start {monitor} at its new address", start);

        // A joining monitor that is already a member is moving to a new address.
        MonitorEntry? member = input.Map.Monitors.FindMember(name);
        yield return member is null
            ? Safe($"Cancel the addition of {monitor}", Run("mon rm", name))
            : Safe($"Keep the old address of {monitor}", Run("mon replace", name, member.Address));
    }

    public static IEnumerable<Remedy> ForTooFewMonitors() =>
        [Safe("Run monitors on at least three hosts", AddMonitor())];

    public IEnumerable<Remedy> ForLostHistory(string[] reporters)
    {
        RemedyStep stop = Manually("Stop all monitors. Do not restart any OSD, because it could not boot");
        RemedyStep restore = Manually("Restore their most recent data directories, and start them again");
        RemedyStep promote = Manually("On the host of one monitor, rebuild it", "cairn-mon promote --id NAME");
        return
        [
            Risky(RemedyRisk.InterruptsIo, "Restore the monitors' newest data", stop, restore),
            Risky(RemedyRisk.LosesData, "Rebuild one monitor from the OSDs' maps", stop, promote)
                .If("the newest data directories are lost"),
            .. ForEach(reporters, osd => [osds.Discard(OsdRemedies.Parse(osd))]),
        ];
    }

    public IEnumerable<Remedy> ForDivergentOsd(string osd)
    {
        OsdId id = OsdRemedies.Parse(osd);
        DaemonSteps daemon = GetOsd(osd);
        string export = $"cairn-osd store export --id {id.Value} PG FILE";
        RemedyStep save = daemon.Create(HostAction.Manual, "export each of its PGs", export);
        yield return Safe($"Save the data on {osd}", daemon.Stop(), save)
            .If("the other hosts were restored from snapshots or backups");
        yield return osds.Discard(id);
    }

    public IEnumerable<Remedy> ForOrphanedPgs(string osd)
    {
        yield return Safe($"Find out which pools {osd} retains", GetOsd(osd).ReadLog());

        Remedy replace = osds.DrainAndReplace(OsdRemedies.Parse(osd));
        yield return replace.If(ConditionKind.DataExpendable, "those pools are no longer needed", osd);
    }

    private IEnumerable<Remedy> ForDownMonitor(string monitor)
    {
        string name = monitor["mon.".Length..];
        DaemonSteps daemon = DaemonSteps.ForMonitor(input, monitor);
        if (input.MonitorStats.GetValueOrDefault(name) is { DivergedEpoch: > 0 })
        {
            // The changes that the other monitors have accepted since they were restored are discarded.
            RemedyStep promote = daemon.Create(HostAction.Manual, "promote it", $"cairn-mon promote --id {name}");
            yield return Risky(RemedyRisk.LosesData, $"Continue from {monitor}", Manually("Stop all monitors"), promote)
                .If("the other monitors were restored from an older copy");
            yield return Risky(RemedyRisk.LosesData, $"Remove {monitor}", Run("mon rm", name))
                .If(ConditionKind.DataExpendable, "you do not need the changes that only it has", monitor);
            yield break;
        }

        yield return Safe($"Start {monitor}", daemon.ReadLog(), daemon.Start());
        yield return Risky(RemedyRisk.ReducesRedundancy, $"Replace {monitor}", [Run("mon rm", name), .. AddMonitor()])
            .If("its host is permanently lost");
    }

    private static RemedyStep[] AddMonitor() =>
        [
            Run("host add", Placeholder("HOST"), Flag("--monitor")),
            Perform(HostAction.JoinHost, "On that host, run the command that this prints"),
        ];

    private DaemonSteps GetOsd(string name) => DaemonSteps.ForOsd(input.Map, OsdRemedies.Parse(name));
}
