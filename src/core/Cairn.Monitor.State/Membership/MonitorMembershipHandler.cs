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
/// <remarks>
/// A new monitor is first listed as joining, and becomes a member in a later entry, once it has caught up. A monitor
/// that moves to another address is listed as joining too. Its old entry is removed in one step, and the new one
/// becomes a member in the next.
/// </remarks>
internal static class MonitorMembershipHandler
{
    /// <summary>More monitors only slow the quorum down, because every entry goes to all of them.</summary>
    private const int MaxMonitors = 15;

    /// <summary>
    /// Stores the first monitor map, or a successor in which the same members have other addresses. Any other map is
    /// ignored.
    /// </summary>
    public static ChangeResult Initialize(Draft draft, MonitorMapInit change)
    {
        bool isFirstMap = draft.Map.Monitors.Version == 0;
        if (isFirstMap)
        {
            StoreFirstMapIfValid(draft, change);
        }
        else
        {
            StoreNewAddressesIfValid(draft, change);
        }

        return ChangeResult.Ok();
    }

    private static void StoreFirstMapIfValid(Draft draft, MonitorMapInit change)
    {
        if (change.Monitors is { Version: 1 } && change.Monitors.Members.Count > 0)
        {
            draft.Map = draft.Map with { Monitors = MonitorMap.FromWire(change.Monitors) };
        }
    }

    /// <summary>
    /// Stores the next version of the map if it has the same members, so that the quorum stays the same. Pending joins
    /// refer to the old network, and are canceled.
    /// </summary>
    private static void StoreNewAddressesIfValid(Draft draft, MonitorMapInit change)
    {
        MonitorMap current = draft.Map.Monitors;
        MonitorMap moved = MonitorMap.FromWire(change.Monitors);
        if (moved.Version == current.Version + 1 && HaveSameMemberNames(moved, current))
        {
            draft.Map = draft.Map with { Monitors = moved };
        }
    }

    /// <summary>
    /// Lists a new monitor, or the new address of a member, as joining. It becomes a member once it has caught up.
    /// </summary>
    public static ChangeResult Add(Draft draft, MonAdd add)
    {
        MonitorMap monitors = draft.Map.Monitors;
        MonitorEntry entry = new(add.Name, add.Address, add.RaftAddress);
        if (add.Name.Length == 0 || add.Address.Length == 0 || add.RaftAddress.Length == 0)
        {
            return ChangeResult.Invalid("a monitor name, an address and a Raft address are required");
        }

        ChangeResult? refusal = CheckInitialized(monitors);
        if (refusal is not null)
        {
            return refusal;
        }

        MonitorEntry? existing = monitors.FindMember(add.Name);
        if (existing == entry)
        {
            // A request for the member's current address cancels its pending move.
            draft.Map = draft.Map with { Monitors = monitors.WithoutJoining(add.Name) };
            return ChangeResult.Ok($"mon.{add.Name} is already a member at {add.Address}");
        }

        refusal = CheckCanJoin(monitors, add, entry);
        if (refusal is not null)
        {
            return refusal;
        }

        draft.Map = draft.Map with { Monitors = monitors.WithJoining(entry) };
        return ChangeResult.Ok(DescribePendingJoin(add));
    }

    private static string DescribePendingJoin(MonAdd add)
    {
        if (add.IsMove)
        {
            return $"the address of mon.{add.Name} will change to "
                + $"{add.Address} once the monitor is running at that address";
        }

        return $"adding mon.{add.Name}; start it at {add.Address}, and it will join the quorum once it has caught up";
    }

    /// <summary>Removes a member, or cancels the addition of a monitor that is still joining.</summary>
    public static ChangeResult Remove(Draft draft, MonRemove remove)
    {
        MonitorMap monitors = draft.Map.Monitors;
        ChangeResult? refusal = CheckInitialized(monitors);
        if (refusal is not null)
        {
            return refusal;
        }

        // A monitor that is not a member has no vote, so it can be dropped without any check of the quorum.
        if (monitors.FindMember(remove.Name) is null)
        {
            return CancelJoin(draft, remove.Name);
        }

        // The leader has checked the quorum against this version, so that only one member is removed at a time.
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

    /// <summary>Drops a monitor that is still joining, and revokes its key. An unknown name is not an error.</summary>
    private static ChangeResult CancelJoin(Draft draft, string name)
    {
        MonitorMap monitors = draft.Map.Monitors;
        bool wasJoining = monitors.FindJoining(name) is not null;
        draft.Map = draft.Map with { Monitors = monitors.WithoutJoining(name) };
        if (!wasJoining)
        {
            return ChangeResult.Ok($"mon.{name} does not exist");
        }

        KeyRevocationHandler.RevokeOnRemoval(draft, $"mon.{name}");
        return ChangeResult.Ok($"canceled the addition of mon.{name}");
    }

    /// <summary>
    /// Makes a joining monitor a member. A move to a new address takes two calls: the first only removes the member at
    /// the old address, and the second promotes the monitor, which is still listed as joining.
    /// </summary>
    public static ChangeResult PromoteToMember(Draft draft, MonitorReady change)
    {
        MonitorMap monitors = draft.Map.Monitors;
        MonitorEntry? joiner = monitors.FindJoining(change.Name);
        if (change.Version != monitors.Version || joiner is null)
        {
            return ChangeResult.RetryLater("the monitor map was changed concurrently");
        }

        bool isMove = monitors.FindMember(change.Name) is not null;
        if (isMove && monitors.Members.Length == 1)
        {
            return ChangeResult.Refused(
                ErrorCode.QuorumAtRisk,
                $"cannot change the address of mon.{change.Name}: it is the only monitor; add another monitor first"
            );
        }

        MonitorMap changed = isMove ? monitors.WithoutMember(change.Name) : monitors.WithMember(joiner);
        draft.Map = draft.Map with { Monitors = changed };
        return ChangeResult.Ok();
    }

    private static ChangeResult? CheckInitialized(MonitorMap monitors)
    {
        if (monitors.Version > 0)
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.UpgradeRequired,
            "cannot change monitor membership: "
                + "it is still defined by the configuration files, "
                + "because some monitors have not replied yet or their configured monitor lists differ; "
                + "see 'cairn versions'"
        );
    }

    /// <summary>
    /// Checks that a monitor can join. A move must name an existing member, and an addition must not. No other monitor
    /// may use the addresses, and the map must have room.
    /// </summary>
    /// <returns>The refusal, or null if the entry can be listed as joining.</returns>
    private static ChangeResult? CheckCanJoin(MonitorMap monitors, MonAdd add, MonitorEntry entry)
    {
        MonitorEntry? existing = monitors.FindMember(add.Name);
        if (existing is null && add.IsMove)
        {
            return ChangeResult.NotFound(
                ErrorCode.MonitorNotFound,
                $"mon.{add.Name} does not exist; use 'cairn mon add' to add it"
            );
        }

        if (existing is not null && !add.IsMove)
        {
            return ChangeResult.Exists(
                $"mon.{add.Name} already exists at {existing.Address}; use 'cairn mon replace' to change its address"
            );
        }

        IEnumerable<MonitorEntry> allMonitors = monitors.Members.Concat(monitors.Joining);
        MonitorEntry? conflicting = allMonitors.FirstOrDefault(m => m.Name != add.Name && HasAddressConflict(m, entry));
        if (conflicting is not null)
        {
            return ChangeResult.Exists($"address {add.Address} is already in use by mon.{conflicting.Name}");
        }

        if (monitors.Members.Length + monitors.Joining.Length >= MaxMonitors)
        {
            return ChangeResult.Refused(
                ErrorCode.LimitExceeded,
                $"cannot add another monitor: the limit of {MaxMonitors} monitors has been reached"
            );
        }

        return null;
    }

    private static bool HaveSameMemberNames(MonitorMap first, MonitorMap second)
    {
        IEnumerable<string> firstNames = first.Members.Select(static m => m.Name);
        IEnumerable<string> secondNames = second.Members.Select(static m => m.Name);
        return firstNames.SequenceEqual(secondNames);
    }

    private static bool HasAddressConflict(MonitorEntry a, MonitorEntry b) =>
        a.Address == b.Address
        || a.RaftAddress == b.RaftAddress
        || a.Address == b.RaftAddress
        || a.RaftAddress == b.Address;
}
