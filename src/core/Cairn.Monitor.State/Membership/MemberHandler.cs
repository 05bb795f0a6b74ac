using Cairn.Maps.Commands;
using Cairn.Maps.Monitors;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Keys;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Membership;

/// <summary>
/// Who the monitors are. A quorum of before a change and one of after it always have a monitor in
/// common, for only one comes or goes at a time.
/// </summary>
internal static class MemberHandler
{
    /// <summary>More monitors only slow the quorum down, because every entry goes to all of them.</summary>
    private const int MonitorsMax = 15;

    public static ChangeResult Found(Draft draft, MonitorsFound found)
    {
        if (draft.Rules >= Rules.OneHistory && draft.Map.Monitors.Version == 0 && found.Monitors is { Version: 1, Members.Count: > 0 })
        {
            draft.Map = draft.Map with { Monitors = MonitorMap.FromWire(found.Monitors) };
        }

        return ChangeResult.Ok();
    }

    public static ChangeResult Add(Draft draft, MonAdd add)
    {
        MonitorMap monitors = draft.Map.Monitors;
        MonitorEntry entry = new(add.Name, add.Address, add.RaftAddress);
        if (add.Name.Length == 0 || add.Address.Length == 0 || add.RaftAddress.Length == 0)
        {
            return ChangeResult.Invalid("a monitor needs a name and its addresses");
        }

        if (NotYet(monitors) is { } refused)
        {
            return refused;
        }

        MonitorEntry? there = monitors.Member(add.Name);
        if (there == entry)
        {
            draft.Map = draft.Map with { Monitors = monitors.WithoutJoiner(add.Name) }; // This cancels a pending move.
            return ChangeResult.Ok($"mon.{add.Name} is a monitor at {add.Address}");
        }

        if (there is not null != add.Moves)
        {
            return there is null
                ? ChangeResult.NotFound(ErrorCode.MonitorNotFound, $"there is no mon.{add.Name}: 'cairn mon add' lets one join")
                : ChangeResult.Exists(
                    $"mon.{add.Name} is a monitor already, at {there.Address}: 'cairn mon replace' gives it another address");
        }

        if (monitors.Members.Concat(monitors.Joining).FirstOrDefault(m => m.Name != add.Name && Shares(m, entry)) is { } other)
        {
            return ChangeResult.Exists($"{add.Address} is mon.{other.Name}'s");
        }

        if (monitors.Members.Length + monitors.Joining.Length >= MonitorsMax)
        {
            return ChangeResult.Refused(
                ErrorCode.LimitExceeded, $"there are {MonitorsMax} monitors: more would only make the quorum slower");
        }

        draft.Map = draft.Map with { Monitors = monitors.WithJoiner(entry) };
        return ChangeResult.Ok(add.Moves
            ? $"mon.{add.Name} moves to {add.Address} once it serves there"
            : $"mon.{add.Name} may join: start it at {add.Address}, and it counts once it has caught up");
    }

    public static ChangeResult Remove(Draft draft, MonRemove remove)
    {
        MonitorMap monitors = draft.Map.Monitors;
        if (NotYet(monitors) is { } refused)
        {
            return refused;
        }

        if (monitors.Member(remove.Name) is null)
        {
            draft.Map = draft.Map with { Monitors = monitors.WithoutJoiner(remove.Name) };
            return monitors.Joiner(remove.Name) is null
                ? ChangeResult.Ok($"there is no mon.{remove.Name}")
                : ChangeResult.Ok($"mon.{remove.Name} is not to join any more{Revocations.OfRemoved(draft, $"mon.{remove.Name}")}");
        }

        if (remove.Version != monitors.Version)
        {
            return ChangeResult.Later("another monitor came or went meanwhile");
        }

        if (monitors.Members.Length == 1)
        {
            return ChangeResult.Refused(ErrorCode.QuorumAtRisk, $"mon.{remove.Name} is the only monitor");
        }

        draft.Map = draft.Map with { Monitors = monitors.WithoutMember(remove.Name).WithoutJoiner(remove.Name) };
        return ChangeResult.Ok(
            $"mon.{remove.Name} is no monitor any more: its process ends by itself{Revocations.OfRemoved(draft, $"mon.{remove.Name}")}");
    }

    public static ChangeResult Ready(Draft draft, MonitorReady ready)
    {
        MonitorMap monitors = draft.Map.Monitors;
        if (ready.Version != monitors.Version || monitors.Joiner(ready.Name) is not { } joiner)
        {
            return ChangeResult.Later("another monitor came or went meanwhile");
        }

        bool moves = monitors.Member(ready.Name) is not null;
        if (moves && monitors.Members.Length == 1)
        {
            return ChangeResult.Refused(
                ErrorCode.QuorumAtRisk, $"mon.{ready.Name} is the only monitor: another one has to join before it can move");
        }

        draft.Map = draft.Map with { Monitors = moves ? monitors.WithoutMember(ready.Name) : monitors.WithMember(joiner) };
        return ChangeResult.Ok();
    }

    private static ChangeResult? NotYet(MonitorMap monitors) => monitors.Version > 0 ? null
        : ChangeResult.Refused(
            ErrorCode.UpgradeRequired,
            "the monitors still are those of their configuration files: not all of them run a program that knows better, "
            + "or the files differ ('cairn versions' shows)");

    private static bool Shares(MonitorEntry a, MonitorEntry b) =>
        a.Address == b.Address || a.RaftAddress == b.RaftAddress || a.Address == b.RaftAddress || a.RaftAddress == b.Address;
}
