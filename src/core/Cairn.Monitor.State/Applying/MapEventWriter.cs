using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Monitors;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Namespaces;

namespace Cairn.Monitor.State.Applying;

/// <summary>
/// Emits events that describe what a new epoch changed. It compares the two maps, so that no change is missed.
/// </summary>
internal static class MapEventWriter
{
    public static void Write(Draft draft, OsdMap before, OsdMap after)
    {
        for (int i = 0; i < Math.Max(before.Osds.Length, after.Osds.Length); i++)
        {
            OsdId osd = new(i);
            WriteOsdEvents(draft, osd, before.GetOsd(osd), after.GetOsd(osd));
        }

        WritePoolEvents(draft, before, after);
        if (before.Flags != after.Flags)
        {
            string set = OsdMapFlagNames.Format(after.Flags & ~before.Flags);
            string unset = OsdMapFlagNames.Format(before.Flags & ~after.Flags);
            AddEvent(
                draft,
                StateEventKind.Flags,
                HealthSeverity.HealthOk,
                $"flags{(set.Length > 0 ? $" set: {set}" : "")}{(unset.Length > 0 ? $" unset: {unset}" : "")}",
                OsdId.NoPrimary
            );
        }

        if (!before.Crush.Equals(after.Crush))
        {
            AddEvent(draft, StateEventKind.Crush, HealthSeverity.HealthOk, "CRUSH map changed", OsdId.NoPrimary);
        }

        WriteAuthEvents(draft, before, after);
        WriteMonitorEvents(draft, before.Monitors, after.Monitors);
        WriteNamespaceEvents(draft, before, after);
        AddEvent(draft, StateEventKind.Map, HealthSeverity.HealthOk, FormatMapSummary(after), OsdId.NoPrimary);
    }

    private static void WriteOsdEvents(Draft draft, OsdId osd, OsdState? before, OsdState? after)
    {
        if (before is null && after is null)
        {
            return;
        }

        if (before is null)
        {
            AddEvent(draft, StateEventKind.OsdCreated, HealthSeverity.HealthOk, $"{osd} created", osd);
        }

        if (after is null)
        {
            AddEvent(draft, StateEventKind.OsdRemoved, HealthSeverity.HealthOk, $"{osd} removed", osd);
            return;
        }

        if (after.Up && (before is not { Up: true } || before.UpFrom != after.UpFrom))
        {
            AddEvent(draft, StateEventKind.OsdUp, HealthSeverity.HealthOk, $"{osd} up at {after.DataAddress}", osd);
        }
        else if (before is { Up: true } && !after.Up)
        {
            AddEvent(
                draft,
                StateEventKind.OsdDown,
                HealthSeverity.HealthWarn,
                $"{osd} marked down{draft.FormatChangeReason(osd)}",
                osd
            );
        }

        if (before is not { In: true } && after.In)
        {
            AddEvent(draft, StateEventKind.OsdIn, HealthSeverity.HealthOk, $"{osd} marked in", osd);
        }
        else if (before is { In: true } && !after.In)
        {
            AddEvent(
                draft,
                StateEventKind.OsdOut,
                HealthSeverity.HealthWarn,
                $"{osd} marked out{draft.FormatChangeReason(osd)}",
                osd
            );
        }
    }

    private static void WritePoolEvents(Draft draft, OsdMap before, OsdMap after)
    {
        foreach (Pool pool in after.Pools.Values)
        {
            if (!before.Pools.TryGetValue(pool.Id, out Pool? old))
            {
                AddEvent(
                    draft,
                    StateEventKind.PoolCreated,
                    HealthSeverity.HealthOk,
                    $"pool '{pool.Name}' created",
                    OsdId.NoPrimary
                );
            }
            else if (!old.Equals(pool))
            {
                AddEvent(
                    draft,
                    StateEventKind.PoolChanged,
                    HealthSeverity.HealthOk,
                    $"pool '{pool.Name}' changed",
                    OsdId.NoPrimary
                );
            }
        }

        foreach (Pool pool in before.Pools.Values.Where(p => !after.Pools.ContainsKey(p.Id)))
        {
            AddEvent(
                draft,
                StateEventKind.PoolRemoved,
                HealthSeverity.HealthOk,
                $"pool '{pool.Name}' removed",
                OsdId.NoPrimary
            );
        }
    }

    private static void WriteAuthEvents(Draft draft, OsdMap before, OsdMap after)
    {
        if (ReferenceEquals(before.Auth, after.Auth))
        {
            return;
        }

        foreach ((string entity, ClientCaps caps) in after.Auth)
        {
            if (!before.Auth.TryGetValue(entity, out ClientCaps? oldCaps) || oldCaps != caps)
            {
                AddEvent(
                    draft,
                    StateEventKind.Config,
                    HealthSeverity.HealthOk,
                    $"capabilities of {entity} set to mon '{caps.Mon}' osd '{caps.Osd}'",
                    OsdId.NoPrimary
                );
            }
        }

        foreach (string entity in before.Auth.Keys.Where(e => !after.Auth.ContainsKey(e)))
        {
            AddEvent(
                draft,
                StateEventKind.Config,
                HealthSeverity.HealthOk,
                $"capabilities of {entity} removed",
                OsdId.NoPrimary
            );
        }
    }

    private static void WriteMonitorEvents(Draft draft, MonitorMap before, MonitorMap after)
    {
        if (ReferenceEquals(before, after) || before.Version == 0)
        {
            return;
        }

        foreach (MonitorEntry member in after.Members.Except(before.Members))
        {
            AddEvent(
                draft,
                StateEventKind.Monitors,
                HealthSeverity.HealthOk,
                $"mon.{member.Name} at {member.Address} added to the monitor map",
                OsdId.NoPrimary
            );
        }

        foreach (MonitorEntry member in before.Members.Except(after.Members))
        {
            AddEvent(
                draft,
                StateEventKind.Monitors,
                HealthSeverity.HealthOk,
                $"mon.{member.Name} at {member.Address} removed from the monitor map",
                OsdId.NoPrimary
            );
        }

        foreach (MonitorEntry joiner in after.Joining.Except(before.Joining))
        {
            AddEvent(
                draft,
                StateEventKind.Monitors,
                HealthSeverity.HealthOk,
                $"mon.{joiner.Name} is waiting to join the monitor map at {joiner.Address}",
                OsdId.NoPrimary
            );
        }
    }

    private static void WriteNamespaceEvents(Draft draft, OsdMap before, OsdMap after)
    {
        if (ReferenceEquals(before.Namespaces, after.Namespaces))
        {
            return;
        }

        foreach (NamespaceState state in after.Namespaces.Values.Where(n => n.Generation == draft.NextEpoch))
        {
            string name = NamespaceValidator.FormatName(after, state.Id);
            string text = state.Removal switch
            {
                { IsBeingDeleted: true } => $"{name} is being purged",
                { } removal => $"{name} ('{removal.Label}') moved to the trash",
                null when state is { Writers.IsEmpty: true, Publications.IsEmpty: false } =>
                    $"{name} published, and not locked",
                null => $"{name} locked for writing by {string.Join(", ", state.Writers)}",
            };
            AddEvent(draft, StateEventKind.Namespace, HealthSeverity.HealthOk, text, OsdId.NoPrimary);
        }

        foreach (NamespaceState removed in before.Namespaces.Values.Where(n => !after.Namespaces.ContainsKey(n.Id)))
        {
            string name = NamespaceValidator.FormatName(after, removed.Id);
            string text = removed.Removal switch
            {
                { IsBeingDeleted: true } => $"{name} purged",
                { } => $"{name} restored from the trash",
                null => $"{name} unlocked",
            };
            AddEvent(draft, StateEventKind.Namespace, HealthSeverity.HealthOk, text, OsdId.NoPrimary);
        }
    }

    private static string FormatMapSummary(OsdMap map)
    {
        int total = map.Osds.Count(o => o is not null);
        int up = map.Osds.Count(static o => o is { Up: true }),
            inCount = map.Osds.Count(static o => o is { In: true });
        return $"osdmap {map.Epoch}: {total} total, {up} up, {inCount} in";
    }

    private static void AddEvent(
        Draft draft,
        StateEventKind kind,
        HealthSeverity severity,
        string message,
        OsdId osd
    ) => draft.Events.Add(new StateEvent(kind, severity, message, draft.NextEpoch, osd) { UnixMs = draft.StampUnixMs });
}
