using System.Collections.Immutable;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Safety;

/// <summary>
/// Checks whether OSDs can enter or exit maintenance mode. Entering it allows their hosts to shut down, so the check
/// covers all OSDs and monitors on those hosts.
/// </summary>
internal static class MaintenanceChecker
{
    /// <summary>Checks a command, and records in it which OSDs were already in maintenance.</summary>
    /// <returns>The refusal, or null if the command is safe.</returns>
    public static ChangeResult? Check(MonitorState state, OsdMaintenance command, ClusterObservation seen)
    {
        OsdMap map = state.Map!;
        OsdId[] osds = [.. command.Osds.Select(static id => new OsdId(id)).Where(osd => map.GetOsd(osd) is not null)];
        if (command.Release)
        {
            return CheckExit(map, osds);
        }

        // The state machine refuses the command if other OSDs enter maintenance after this check.
        command.AlreadyInMaintenance.Clear();
        command.AlreadyInMaintenance.AddRange(state.InMaintenance.Select(static osd => osd.Value));
        return CheckEntry(state, osds, seen);
    }

    private static ChangeResult? CheckExit(OsdMap map, OsdId[] osds)
    {
        OsdId[] down = [.. osds.Where(osd => map.GetOsd(osd) is { Up: false, In: true, Destroyed: false })];
        if (down.Length == 0)
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.OsdDown,
            "cannot exit maintenance mode: "
                + $"some OSDs are still down and would be marked out ({string.Join(", ", down)}); "
                + $"wait for them with 'cairn wait osd {down[0].Value} up', or use --force"
        );
    }

    private static ChangeResult? CheckEntry(MonitorState state, OsdId[] osds, ClusterObservation seen)
    {
        OsdMap map = state.Map!;
        OsdId[] requested = [.. osds.Union(GetOsdsOnSameHosts(map, osds))];
        string[] monitors = [.. seen.GetColocatedMonitors(map, osds)];
        SafetyVerdict verdict = SafetyPolicy.CheckOkToStop(state, requested, monitors, seen);
        string? reason = verdict.Reason ?? CheckReturn(state, requested);
        if (reason is null)
        {
            return null;
        }

        ErrorCode code = verdict.Code == ErrorCode.PgUnavailable ? ErrorCode.PgUnavailable : ErrorCode.UnsafeToStop;
        return ChangeResult.Refused(
            code,
            $"{reason}. Nothing was changed; use --force to enter maintenance mode anyway"
        );
    }

    private static IEnumerable<OsdId> GetOsdsOnSameHosts(OsdMap map, OsdId[] osds)
    {
        CrushTree tree = map.Crush.Tree;
        foreach (string hostName in OsdHostResolver.GetCrushHosts(map, osds))
        {
            CrushBucket host = tree.FindBucket(hostName)!;
            foreach (int id in tree.GetDevicesUnder(host.Id))
            {
                yield return new OsdId(id);
            }
        }
    }

    /// <summary>
    /// Checks the placement that results if the stopping OSDs that are down come back. Such an OSD is marked in again
    /// if it was marked out automatically, and its host would still be allowed to stop it.
    /// </summary>
    /// <param name="requested">The OSDs that are about to enter maintenance.</param>
    /// <returns>The problem, or null.</returns>
    private static string? CheckReturn(MonitorState state, OsdId[] requested)
    {
        OsdMap map = state.Map!;
        StoppingOsds others = new(
            InMaintenance: [.. state.InMaintenance.Except(requested)],
            Leaving: [.. state.Operations.GetStopping(map)]
        );

        // If all stopping OSDs are up and none was marked out automatically, the placement is already the current one.
        OsdId[] stopping = [.. requested, .. others.All];
        OsdMap markedIn = UndoAutoOut(map, stopping);
        bool hasNothingToReturn = stopping.All(markedIn.IsUp) && markedIn.Osds.SequenceEqual(map.Osds);
        if (hasNothingToReturn)
        {
            return null;
        }

        string? problem = FindEndangeredPg(map, markedIn, requested, stopping);
        return problem is null ? null : problem + others.Describe(map);
    }

    /// <summary>
    /// Describes the first PG on a requested OSD that would have too few running OSDs, or returns null.
    /// </summary>
    /// <param name="markedIn">
    /// The map in which the stopping OSDs that were marked out automatically are in again.
    /// </param>
    private static string? FindEndangeredPg(OsdMap map, OsdMap markedIn, OsdId[] requested, OsdId[] stopping)
    {
        Func<PgId, OsdId[]> place = SafetyPolicy.GetEventualPlacement(markedIn);
        foreach (PgId pg in map.EnumeratePgs())
        {
            string? problem = OkToStopChecker.CheckPlacement(map, pg, place(pg), requested, stopping);
            if (problem is not null)
            {
                return problem;
            }
        }

        return null;
    }

    /// <summary>
    /// Returns a map in which those of the OSDs that were marked out automatically have their full weight.
    /// </summary>
    private static OsdMap UndoAutoOut(OsdMap map, OsdId[] osds)
    {
        ImmutableArray<OsdState?>.Builder states = map.Osds.ToBuilder();
        foreach (OsdId osd in osds)
        {
            OsdState? state = map.GetOsd(osd);
            if (state is { AutoOut: true })
            {
                states[osd.Value] = state with { Weight = OsdState.FullWeight };
            }
        }

        return map with
        {
            Osds = states.ToImmutable(),
        };
    }
}
