using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Monitors;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Namespaces;

namespace Cairn.Monitor.State.Applying;

/// <summary>Describes what a new epoch changed. It compares the two maps, so that no change goes unreported.</summary>
internal static class EventWriter
{
    public static void Write(Draft draft, OsdMap before, OsdMap after)
    {
        for (int i = 0; i < Math.Max(before.Osds.Length, after.Osds.Length); i++)
        {
            OsdId osd = new(i);
            WriteOsd(draft, osd, before.Osd(osd), after.Osd(osd));
        }

        WritePools(draft, before, after);
        if (before.Flags != after.Flags)
        {
            string set = FlagNames.Join(after.Flags & ~before.Flags);
            string unset = FlagNames.Join(before.Flags & ~after.Flags);
            Add(draft, StateEventKind.Flags, HealthSeverity.HealthOk,
                $"flags{(set.Length > 0 ? $" set: {set}" : "")}{(unset.Length > 0 ? $" unset: {unset}" : "")}", OsdId.Nobody);
        }

        if (!before.Crush.Equals(after.Crush))
        {
            Add(draft, StateEventKind.Crush, HealthSeverity.HealthOk, "CRUSH map changed", OsdId.Nobody);
        }

        WriteAuth(draft, before, after);
        WriteMonitors(draft, before.Monitors, after.Monitors);
        WriteNamespaces(draft, before, after);
        Add(draft, StateEventKind.Map, HealthSeverity.HealthOk, Describe(after), OsdId.Nobody);
    }

    private static void WriteOsd(Draft draft, OsdId osd, OsdState? before, OsdState? after)
    {
        if (before is null && after is null)
        {
            return;
        }

        if (before is null)
        {
            Add(draft, StateEventKind.OsdCreated, HealthSeverity.HealthOk, $"{osd} created", osd);
        }

        if (after is null)
        {
            Add(draft, StateEventKind.OsdRemoved, HealthSeverity.HealthOk, $"{osd} removed", osd);
            return;
        }

        if (after.Up && (before is not { Up: true } || before.UpFrom != after.UpFrom))
        {
            Add(draft, StateEventKind.OsdUp, HealthSeverity.HealthOk, $"{osd} up at {after.DataAddress}", osd);
        }
        else if (before is { Up: true } && !after.Up)
        {
            Add(draft, StateEventKind.OsdDown, HealthSeverity.HealthWarn, $"{osd} marked down{draft.ReasonFor(osd)}", osd);
        }

        if (before is not { In: true } && after.In)
        {
            Add(draft, StateEventKind.OsdIn, HealthSeverity.HealthOk, $"{osd} marked in", osd);
        }
        else if (before is { In: true } && !after.In)
        {
            Add(draft, StateEventKind.OsdOut, HealthSeverity.HealthWarn, $"{osd} marked out{draft.ReasonFor(osd)}", osd);
        }
    }

    private static void WritePools(Draft draft, OsdMap before, OsdMap after)
    {
        foreach (Pool pool in after.Pools.Values)
        {
            if (!before.Pools.TryGetValue(pool.Id, out Pool? old))
            {
                Add(draft, StateEventKind.PoolCreated, HealthSeverity.HealthOk, $"pool '{pool.Name}' created", OsdId.Nobody);
            }
            else if (!old.Equals(pool))
            {
                Add(draft, StateEventKind.PoolChanged, HealthSeverity.HealthOk, $"pool '{pool.Name}' changed", OsdId.Nobody);
            }
        }

        foreach (Pool pool in before.Pools.Values.Where(p => !after.Pools.ContainsKey(p.Id)))
        {
            Add(draft, StateEventKind.PoolRemoved, HealthSeverity.HealthOk, $"pool '{pool.Name}' removed", OsdId.Nobody);
        }
    }

    private static void WriteAuth(Draft draft, OsdMap before, OsdMap after)
    {
        if (ReferenceEquals(before.Auth, after.Auth))
        {
            return;
        }

        foreach ((string entity, ClientCaps caps) in after.Auth)
        {
            if (!before.Auth.TryGetValue(entity, out ClientCaps? had) || had != caps)
            {
                Add(draft, StateEventKind.Config, HealthSeverity.HealthOk, $"{entity} has mon '{caps.Mon}' osd '{caps.Osd}'", OsdId.Nobody);
            }
        }

        foreach (string entity in before.Auth.Keys.Where(e => !after.Auth.ContainsKey(e)))
        {
            Add(draft, StateEventKind.Config, HealthSeverity.HealthOk, $"{entity} has no capabilities any more", OsdId.Nobody);
        }
    }

    private static void WriteMonitors(Draft draft, MonitorMap before, MonitorMap after)
    {
        if (ReferenceEquals(before, after) || before.Version == 0)
        {
            return;
        }

        foreach (MonitorEntry member in after.Members.Except(before.Members))
        {
            Add(
                draft,
                StateEventKind.Monitors,
                HealthSeverity.HealthOk,
                $"mon.{member.Name} at {member.Address} joined the monitors",
                OsdId.Nobody);
        }

        foreach (MonitorEntry member in before.Members.Except(after.Members))
        {
            Add(
                draft,
                StateEventKind.Monitors,
                HealthSeverity.HealthOk,
                $"mon.{member.Name} at {member.Address} left the monitors",
                OsdId.Nobody);
        }

        foreach (MonitorEntry joiner in after.Joining.Except(before.Joining))
        {
            Add(draft, StateEventKind.Monitors, HealthSeverity.HealthOk, $"mon.{joiner.Name} may join at {joiner.Address}", OsdId.Nobody);
        }
    }

    private static void WriteNamespaces(Draft draft, OsdMap before, OsdMap after)
    {
        if (ReferenceEquals(before.Namespaces, after.Namespaces))
        {
            return;
        }

        foreach (NamespaceState now in after.Namespaces.Values.Where(n => n.Generation == draft.Next))
        {
            string name = NamespaceChecks.Describe(after, now.Id);
            string what = now.Removal switch
            {
                { IsGoing: true } => $"{name} is being removed",
                { } removal => $"{name} ('{removal.Label}') was put into the trash",
                null => $"{name} is written by {string.Join(", ", now.Writers)}",
            };
            Add(draft, StateEventKind.Namespace, HealthSeverity.HealthOk, what, OsdId.Nobody);
        }

        foreach (NamespaceState gone in before.Namespaces.Values.Where(n => !after.Namespaces.ContainsKey(n.Id)))
        {
            string name = NamespaceChecks.Describe(after, gone.Id);
            string what = gone.Removal switch
            {
                { IsGoing: true } => $"{name} is removed",
                { } => $"{name} is out of the trash",
                null => $"nobody writes {name} any more",
            };
            Add(draft, StateEventKind.Namespace, HealthSeverity.HealthOk, what, OsdId.Nobody);
        }
    }

    private static string Describe(OsdMap map)
    {
        int total = map.Osds.Count(o => o is not null);
        int up = map.Osds.Count(static o => o is { Up: true }), present = map.Osds.Count(static o => o is { In: true });
        return $"osdmap {map.Epoch}: {total} total, {up} up, {present} in";
    }

    private static void Add(Draft draft, StateEventKind kind, HealthSeverity severity, string message, OsdId osd) =>
        draft.Events.Add(new StateEvent(kind, severity, message, draft.Next, osd) { UnixMs = draft.StampUnixMs });
}
