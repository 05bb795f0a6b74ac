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
    /// <summary>
    /// Adds an event to the draft for each difference between two maps, followed by a summary of the new one.
    /// </summary>
    public static void Write(Draft draft, OsdMap before, OsdMap after)
    {
        int osdCount = Math.Max(before.Osds.Length, after.Osds.Length);
        for (int i = 0; i < osdCount; i++)
        {
            OsdId osd = new(i);
            WriteOsdEvents(draft, osd, before.GetOsd(osd), after.GetOsd(osd));
        }

        WritePoolEvents(draft, before, after);
        if (before.Flags != after.Flags)
        {
            AddEvent(draft, StateEventKind.Flags, FormatFlagChange(before.Flags, after.Flags));
        }

        if (!before.Crush.Equals(after.Crush))
        {
            AddEvent(draft, StateEventKind.Crush, "CRUSH map changed");
        }

        WriteAuthEvents(draft, before, after);
        WriteMonitorEvents(draft, before.Monitors, after.Monitors);
        WriteNamespaceEvents(draft, before, after);
        AddEvent(draft, StateEventKind.Map, FormatMapSummary(after));
    }

    /// <summary>Adds the events for an OSD that was created or removed, or marked up, down, in or out.</summary>
    /// <param name="before">Its state in the old map, or null if it did not exist.</param>
    /// <param name="after">Its state in the new map, or null if it does not exist.</param>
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

        WriteUpOrDownEvent(draft, osd, before, after);
        WriteInOrOutEvent(draft, osd, before, after);
    }

    private static void WriteUpOrDownEvent(Draft draft, OsdId osd, OsdState? before, OsdState after)
    {
        bool wasUp = before is { Up: true };
        bool hasRestarted = wasUp && before?.UpFrom != after.UpFrom;
        if (after.Up && (!wasUp || hasRestarted))
        {
            AddEvent(draft, StateEventKind.OsdUp, HealthSeverity.HealthOk, $"{osd} up at {after.DataAddress}", osd);
        }
        else if (wasUp && !after.Up)
        {
            string message = $"{osd} marked down{draft.FormatChangeReason(osd)}";
            AddEvent(draft, StateEventKind.OsdDown, HealthSeverity.HealthWarn, message, osd);
        }
    }

    private static void WriteInOrOutEvent(Draft draft, OsdId osd, OsdState? before, OsdState after)
    {
        bool wasIn = before is { In: true };
        if (!wasIn && after.In)
        {
            AddEvent(draft, StateEventKind.OsdIn, HealthSeverity.HealthOk, $"{osd} marked in", osd);
        }
        else if (wasIn && !after.In)
        {
            string message = $"{osd} marked out{draft.FormatChangeReason(osd)}";
            AddEvent(draft, StateEventKind.OsdOut, HealthSeverity.HealthWarn, message, osd);
        }
    }

    private static void WritePoolEvents(Draft draft, OsdMap before, OsdMap after)
    {
        foreach (Pool pool in after.Pools.Values)
        {
            if (!before.Pools.TryGetValue(pool.Id, out Pool? oldPool))
            {
                AddEvent(draft, StateEventKind.PoolCreated, $"pool '{pool.Name}' created");
            }
            else if (!oldPool.Equals(pool))
            {
                AddEvent(draft, StateEventKind.PoolChanged, $"pool '{pool.Name}' changed");
            }
        }

        foreach (Pool pool in before.Pools.Values.Where(p => !after.Pools.ContainsKey(p.Id)))
        {
            AddEvent(draft, StateEventKind.PoolRemoved, $"pool '{pool.Name}' removed");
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
                string message = $"capabilities of {entity} set to mon '{caps.Mon}' osd '{caps.Osd}'";
                AddEvent(draft, StateEventKind.Config, message);
            }
        }

        foreach (string entity in before.Auth.Keys.Where(e => !after.Auth.ContainsKey(e)))
        {
            AddEvent(draft, StateEventKind.Config, $"capabilities of {entity} removed");
        }
    }

    /// <summary>Adds the events for the monitors that were added, were removed, or have started to join.</summary>
    private static void WriteMonitorEvents(Draft draft, MonitorMap before, MonitorMap after)
    {
        bool isFirstMonitorMap = before.Version == 0;
        if (ReferenceEquals(before, after) || isFirstMonitorMap)
        {
            return;
        }

        foreach (MonitorEntry member in after.Members.Except(before.Members))
        {
            string message = $"mon.{member.Name} at {member.Address} added to the monitor map";
            AddEvent(draft, StateEventKind.Monitors, message);
        }

        foreach (MonitorEntry member in before.Members.Except(after.Members))
        {
            string message = $"mon.{member.Name} at {member.Address} removed from the monitor map";
            AddEvent(draft, StateEventKind.Monitors, message);
        }

        foreach (MonitorEntry joiner in after.Joining.Except(before.Joining))
        {
            string message = $"mon.{joiner.Name} is waiting to join the monitor map at {joiner.Address}";
            AddEvent(draft, StateEventKind.Monitors, message);
        }
    }

    private static void WriteNamespaceEvents(Draft draft, OsdMap before, OsdMap after)
    {
        if (ReferenceEquals(before.Namespaces, after.Namespaces))
        {
            return;
        }

        foreach (NamespaceState changed in after.Namespaces.Values.Where(n => n.Generation == draft.NextEpoch))
        {
            string name = NamespaceValidator.FormatName(after, changed.Id);
            AddEvent(draft, StateEventKind.Namespace, DescribeChangedNamespace(name, changed));
        }

        foreach (NamespaceState removed in before.Namespaces.Values.Where(n => !after.Namespaces.ContainsKey(n.Id)))
        {
            string name = NamespaceValidator.FormatName(after, removed.Id);
            AddEvent(draft, StateEventKind.Namespace, DescribeRemovedNamespace(name, removed));
        }
    }

    private static string DescribeChangedNamespace(string name, NamespaceState state)
    {
        if (state.Removal is { IsBeingDeleted: true })
        {
            return $"{name} is being purged";
        }

        if (state.Removal is not null)
        {
            return $"{name} ('{state.Removal.Label}') moved to the trash";
        }

        if (state.Successor is not null)
        {
            return $"{name} is being handed over to {state.Successor}";
        }

        if (state.Writers.IsEmpty && !state.Publications.IsEmpty)
        {
            return $"{name} published, and not locked";
        }

        if (state.Writers.IsEmpty && !state.FencedGuests.IsEmpty)
        {
            return $"{name} has fenced guests, and is not locked";
        }

        return $"{name} locked for writing by {string.Join(", ", state.Writers)}";
    }

    /// <summary>Infers from a namespace's last state why the map no longer has a state for it.</summary>
    private static string DescribeRemovedNamespace(string name, NamespaceState lastState)
    {
        if (lastState.Removal is null)
        {
            return $"{name} unlocked";
        }

        return lastState.Removal.IsBeingDeleted ? $"{name} purged" : $"{name} restored from the trash";
    }

    private static string FormatFlagChange(OsdMapFlags before, OsdMapFlags after)
    {
        string set = OsdMapFlagNames.Format(after & ~before);
        string unset = OsdMapFlagNames.Format(before & ~after);

        string message = "flags";
        if (set.Length > 0)
        {
            message += $" set: {set}";
        }

        if (unset.Length > 0)
        {
            message += $" unset: {unset}";
        }

        return message;
    }

    private static string FormatMapSummary(OsdMap map)
    {
        int total = map.Osds.Count(static o => o is not null);
        int upCount = map.Osds.Count(static o => o is { Up: true });
        int inCount = map.Osds.Count(static o => o is { In: true });
        return $"osdmap {map.Epoch}: {total} total, {upCount} up, {inCount} in";
    }

    /// <summary>Adds an informational event that is not about a particular OSD.</summary>
    private static void AddEvent(Draft draft, StateEventKind kind, string message) =>
        AddEvent(draft, kind, HealthSeverity.HealthOk, message, OsdId.NoPrimary);

    private static void AddEvent(Draft draft, StateEventKind kind, HealthSeverity severity, string message, OsdId osd)
    {
        StateEvent stateEvent = new(kind, severity, message, draft.NextEpoch, osd) { UnixMs = draft.StampUnixMs };
        draft.Events.Add(stateEvent);
    }
}
