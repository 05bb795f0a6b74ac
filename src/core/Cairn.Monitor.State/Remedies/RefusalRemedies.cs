using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Stats;
using static Cairn.Monitor.State.Remedies.RemedyFactory;
using Action = Cairn.Maps.Commands.Command.ActionOneofCase;

namespace Cairn.Monitor.State.Remedies;

/// <summary>
/// The remedies for a command that the state of the cluster does not allow. Each one but the override changes that
/// state, and the command is then repeated.
/// </summary>
internal sealed class RefusalRemedies(HealthInput input, PgRemedies pgs, SpaceRemedies space, DaemonRemedies daemons)
{
    public static bool Covers(ErrorCode code) =>
        code
            is ErrorCode.UnsafeToStop
                or ErrorCode.UnsafeToDestroy
                or ErrorCode.PgUnavailable
                or ErrorCode.OsdDown
                or ErrorCode.QuorumAtRisk
                or ErrorCode.PlacementImpossible
                or ErrorCode.InsufficientCapacity
                or ErrorCode.DiskNotAllowed;

    public IEnumerable<Remedy> For(Command command, ErrorCode code) =>
        ListCandidates(command, code).Where(remedy => !RepeatsMarkOut(remedy, command));

    /// <summary>The remedies of a down OSD include marking it out, which may be the command that was refused.</summary>
    private static bool RepeatsMarkOut(Remedy remedy, Command command) =>
        command.OsdOut is { } refused && refused.Osds.Any(id => remedy.Equals(OsdRemedies.MarkOut(new OsdId(id))));

    private IEnumerable<Remedy> ListCandidates(Command command, ErrorCode code) =>
        code switch
        {
            ErrorCode.PgUnavailable when command.LossAccept is not null =>
            [
                .. RestoreOsds(),
                .. LossRemedies.ForSilentOsds(input with { Pgs = FindPgs(command.LossAccept) }),
            ],
            ErrorCode.UnsafeToStop or ErrorCode.UnsafeToDestroy or ErrorCode.PgUnavailable =>
            [
                .. RestoreRedundancy(),
                .. Override(command),
            ],
            ErrorCode.OsdDown => [.. RestoreOsds(), .. ReplaceWithoutDrain(command)],
            ErrorCode.QuorumAtRisk => RestoreMonitors(),
            ErrorCode.PlacementImpossible =>
            [
                .. RestoreOsds(),
                .. WeightRemedies.ForRefusal(input, command),
                .. AddSpace(),
            ],
            ErrorCode.InsufficientCapacity =>
            [
                .. RestoreOsds(),
                .. space.BalanceIfUneven(),
                .. AddSpace(),
                .. ReplaceWithoutDrain(command),
            ],
            ErrorCode.DiskNotAllowed => AllowDisk(command),
            _ => [],
        };

    private IEnumerable<Remedy> AllowDisk(Command command)
    {
        string? host = Hosts.HostKeyPolicy.FindHost(input.Map, command.OsdCreate?.CreatedBy ?? "");
        if (host is null)
        {
            return [];
        }

        RemedyStep allow = SpaceRemedies.AllowDisk(host).Noting("As an administrator, with the number of new disks");
        return [Safe($"Allow {host} to add a disk", allow)];
    }

    private PgView[] FindPgs(LossAccept command)
    {
        HashSet<string> names = [.. command.Pgs];
        return [.. input.Pgs.Where(view => names.Contains($"{view.Pg}"))];
    }

    /// <summary>
    /// Returns the ways to bring back the OSDs that are missing. Risky ones are left to health, because a refused
    /// command does not justify a risk.
    /// </summary>
    private IEnumerable<Remedy> RestoreOsds() =>
        [.. EndMaintenance(), .. pgs.ForBlockedRecovery().Where(static remedy => remedy.Risk == RemedyRisk.None)];

    private List<Remedy> RestoreRedundancy()
    {
        List<Remedy> remedies = [.. RestoreOsds()];
        if (input.Pgs.Any(static view => !view.States.HasFlag(PgStates.Clean)))
        {
            remedies.Add(Safe("Wait until all PGs are clean", Run("wait clean")));
        }

        if (input.Pgs.Any(static view => view.Stat?.ScrubErrors > 0))
        {
            remedies.Add(Safe("Repair the inconsistent PGs", Manually("Follow the remedies of PG_DAMAGED")));
        }

        return remedies.Count > 0 ? remedies : [.. AddSpareCopies()];
    }

    /// <summary>Returns the remedies for a cluster that lacks nothing, and still cannot spare an OSD.</summary>
    private IEnumerable<Remedy> AddSpareCopies()
    {
        RemedyStep inspect = Run("pool ls", Flag("--long")).Noting("Compare each pool's size with its min_size");
        if (input.Map.Pools.Values.Any(static pool => pool.Type == PoolType.Replicated))
        {
            RemedyStep raise = Run("pool set", Placeholder("POOL"), "size", Placeholder("VALUE"));
            yield return Safe("Add replicas", inspect, raise).If("the pool is replicated, and has hosts for them");
        }

        if (input.Map.Pools.Values.Any(static pool => pool.Type == PoolType.Erasure))
        {
            RemedyStep move = Manually("Move the data to a new pool that has more parity shards");
            yield return Safe("Add parity shards", inspect, move).If("the pool is erasure-coded");
        }
    }

    private IEnumerable<Remedy> RestoreMonitors()
    {
        IEnumerable<string> down = input.Monitors.Except(input.MonitorsInQuorum).Select(static name => $"mon.{name}");
        Remedy[] missing = [.. EndMaintenance(), .. ForEach(down, daemons.ForFailed)];
        return missing.Length > 0 ? missing : DaemonRemedies.ForTooFewMonitors();
    }

    private static Remedy[] AddSpace() => [SpaceRemedies.AddHost(), SpaceRemedies.AddDisk()];

    /// <summary>A replacement that is refused because its OSD cannot be drained can skip the drain.</summary>
    private static IEnumerable<Remedy> ReplaceWithoutDrain(Command command)
    {
        if (command.OperationStart is not { Kind: OperationKind.Replace, Osds.Count: 1 } start)
        {
            return [];
        }

        OsdId osd = new(start.Osds[0]);
        RemedyStep replace = Run("osd replace", $"{osd}", Flag("--now"));
        return [Risky(RemedyRisk.ReducesRedundancy, $"Replace {osd} without draining it", replace)];
    }

    private IEnumerable<Remedy> EndMaintenance()
    {
        IEnumerable<string> hosts = OsdHostResolver.GetCrushHosts(input.Map, input.State.InMaintenance);
        return ForEach(hosts, DaemonRemedies.ForMaintenance);
    }

    /// <summary>Returns the way to skip the check, if the command has one, with the risk that the check guards.</summary>
    private static IEnumerable<Remedy> Override(Command command)
    {
        switch (command.ActionCase)
        {
            case Action.OperationStart:
                return [];

            case Action.OsdDestroy
            or Action.OsdRemove:
                RemedyStep confirm = Manually("Repeat the command with --yes-i-really-mean-it");
                Remedy discard = Risky(RemedyRisk.LosesData, "Skip the check", confirm);
                return [discard.If(ConditionKind.DataExpendable, "you do not need the writes that only this OSD has")];

            default:
                RemedyStep force = Manually("Repeat the command with --force");
                Remedy interrupt = Risky(RemedyRisk.InterruptsIo, "Skip the check", force);
                return [interrupt.If(ConditionKind.LastResort, "clients can wait until the PGs are active again")];
        }
    }
}
