using Cairn.Maps.Commands;
using Cairn.Maps.Monitors;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Keys;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Membership;

/// <summary>
/// Handles changes to monitor membership. Only one monitor is added or removed at a time, so the quorums before and
/// after a change always overlap.
/// </summary>
internal static class MonitorMembershipHandler
{
    /// <summary>More monitors only slow the quorum down, because every entry goes to all of them.</summary>
    private const int MaxMonitors = 15;

    public static ChangeResult Initialize(Draft draft, MonitorMapInit change)
    {
        if (draft.Map.Monitors.Version == 0 && change.Monitors is { Version: 1, Members.Count: > 0 })
        {
            draft.Map = draft.Map with { Monitors = MonitorMap.FromWire(change.Monitors) };
        }
        else if (
            draft.Map.Monitors is { Version: > 0 } current
            && MonitorMap.FromWire(change.Monitors) is var moved
            && moved.Version == current.Version + 1
            && moved.Members.Select(static m => m.Name).SequenceEqual(current.Members.Select(static m => m.Name))
        )
        {
            // Only the addresses change, so the quorum stays the same. Pending joins refer to the old network, and are
            // canceled.
            draft.Map = draft.Map with { Monitors = moved };
        }

        return ChangeResult.Ok();
    }

    public static ChangeResult Add(Draft draft, MonAdd add)
    {
        MonitorMap monitors = draft.Map.Monitors;
        MonitorEntry entry = new(add.Name, add.Address, add.RaftAddress);
        if (add.Name.Length == 0 || add.Address.Length == 0 || add.RaftAddress.Length == 0)
        {
            return ChangeResult.Invalid("a monitor name, an address and a Raft address are required");
        }

        if (CheckInitialized(monitors) is { } refused)
        {
            return refused;
        }

        MonitorEntry? existing = monitors.FindMember(add.Name);
        if (existing == entry)
        {
            draft.Map = draft.Map with { Monitors = monitors.WithoutJoining(add.Name) }; // This cancels a pending move.
            return ChangeResult.Ok($"mon.{add.Name} is already a member at {add.Address}");
        }

        if (existing is not null != add.IsMove)
        {
            return existing is null
                ? ChangeResult.NotFound(
                    ErrorCode.MonitorNotFound,
                    $"mon.{add.Name} does not exist; use 'cairn mon add' to add it"
                )
                : ChangeResult.Exists(
                    $"mon.{add.Name} already exists at {existing.Address}; use 'cairn mon replace' to change its address"
                );
        }

        if (
            monitors
                .Members.Concat(monitors.Joining)
                .FirstOrDefault(m => m.Name != add.Name && HasAddressConflict(m, entry)) is
            { } other
        )
        {
            return ChangeResult.Exists($"address {add.Address} is already in use by mon.{other.Name}");
        }

        if (monitors.Members.Length + monitors.Joining.Length >= MaxMonitors)
        {
            return ChangeResult.Refused(
                ErrorCode.LimitExceeded,
                $"cannot add another monitor: the limit of {MaxMonitors} monitors has been reached"
            );
        }

        draft.Map = draft.Map with { Monitors = monitors.WithJoining(entry) };
        return ChangeResult.Ok(
            add.IsMove
                ? $"the address of mon.{add.Name} will change to {add.Address} once the monitor is running at that address"
                : $"adding mon.{add.Name}; start it at {add.Address}, and it will join the quorum once it has caught up"
        );
    }

    public static ChangeResult Remove(Draft draft, MonRemove remove)
    {
        MonitorMap monitors = draft.Map.Monitors;
        if (CheckInitialized(monitors) is { } refused)
        {
            return refused;
        }

        if (monitors.FindMember(remove.Name) is null)
        {
            draft.Map = draft.Map with { Monitors = monitors.WithoutJoining(remove.Name) };
            if (monitors.FindJoining(remove.Name) is null)
            {
                return ChangeResult.Ok($"mon.{remove.Name} does not exist");
            }

            KeyRevocationHandler.RevokeOnRemoval(draft, $"mon.{remove.Name}");
            return ChangeResult.Ok($"canceled the addition of mon.{remove.Name}");
        }

        if (remove.Version != monitors.Version)
        {
            return ChangeResult.RetryLater("the monitor map was changed concurrently");
        }

        if (monitors.Members.Length == 1)
        {
            return ChangeResult.Refused(
                ErrorCode.QuorumAtRisk,
                $"cannot remove mon.{remove.Name}: it is the only monitor"
            );
        }

        draft.Map = draft.Map with { Monitors = monitors.WithoutMember(remove.Name).WithoutJoining(remove.Name) };
        KeyRevocationHandler.RevokeOnRemoval(draft, $"mon.{remove.Name}");
        return ChangeResult.Ok($"removed mon.{remove.Name}; the daemon will exit automatically");
    }

    public static ChangeResult PromoteToMember(Draft draft, MonitorReady change)
    {
        MonitorMap monitors = draft.Map.Monitors;
        if (change.Version != monitors.Version || monitors.FindJoining(change.Name) is not { } joiner)
        {
            return ChangeResult.RetryLater("the monitor map was changed concurrently");
        }

        bool moves = monitors.FindMember(change.Name) is not null;
        if (moves && monitors.Members.Length == 1)
        {
            return ChangeResult.Refused(
                ErrorCode.QuorumAtRisk,
                $"cannot change the address of mon.{change.Name}: it is the only monitor; add another monitor first"
            );
        }

        draft.Map = draft.Map with
        {
            Monitors = moves ? monitors.WithoutMember(change.Name) : monitors.WithMember(joiner),
        };
        return ChangeResult.Ok();
    }

    private static ChangeResult? CheckInitialized(MonitorMap monitors) =>
        monitors.Version > 0
            ? null
            : ChangeResult.Refused(
                ErrorCode.UpgradeRequired,
                "cannot change monitor membership: it is still defined by the configuration files, "
                    + "because some monitors have not replied yet or their configured monitor lists differ; see 'cairn versions'"
            );

    private static bool HasAddressConflict(MonitorEntry a, MonitorEntry b) =>
        a.Address == b.Address
        || a.RaftAddress == b.RaftAddress
        || a.Address == b.RaftAddress
        || a.RaftAddress == b.Address;
}
