using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Health;
using static Cairn.Monitor.State.Remedies.RemedyFactory;

namespace Cairn.Monitor.State.Remedies;

/// <summary>
/// Gives the remedies for an OSD that is down or whose disk is failing, to every check that concerns it.
/// </summary>
/// <remarks>The PGs are examined at most once for each report, however many OSDs it is about.</remarks>
internal sealed class OsdRemedies(HealthInput input)
{
    private PgDependencies? _dependencies;

    private PgDependencies Dependencies => _dependencies ??= new PgDependencies(input.Map, input.Pgs);

    /// <summary>Returns the OSD with a name such as "osd.3".</summary>
    public static OsdId Parse(string name) => new(int.Parse(name["osd.".Length..], CultureInfo.InvariantCulture));

    public static Remedy MarkIn(OsdId osd) => Safe($"Mark {osd} in", Run("osd in", $"{osd}")).If("its disk is healthy");

    /// <summary>Returns the remedies for an OSD, safest first.</summary>
    public IEnumerable<Remedy> For(OsdId osd)
    {
        OsdState? state = input.Map.GetOsd(osd);
        if (state is null)
        {
            return [];
        }

        // The monitors' map cannot be trusted then. An OSD that it shows as down may be serving, and could not boot again.
        if (input.LostHistory is { IsConfirmed: true })
        {
            return [Safe("Repair the monitors first", Manually("Follow the remedies of MON_HISTORY_LOST"))];
        }

        if (state.Destroyed)
        {
            return ForDestroyed(osd, state);
        }

        if (state.Up)
        {
            return ForFailingDisk(osd, state);
        }

        if (state.SlowDisk == SlowDiskState.Held)
        {
            return [CheckDisk(osd), .. RecoverElsewhere(osd, state), ReturnToService(osd), ReplaceHeldDisk(osd)];
        }

        return
        [
            .. RepairLinks(osd, state),
            .. Start(osd, state),
            .. RecoverElsewhere(osd, state),
            ReplaceLostDisk(osd, state),
        ];
    }

    /// <summary>Returns the remedies for the OSDs that are down but in.</summary>
    public IEnumerable<Remedy> ForDownOsds() => ForEach(FindOsds(static osd => osd is { Up: false, In: true }), For);

    /// <summary>
    /// Returns the remedies for the OSDs that PGs may be waiting for, beginning with those that the PGs name. An OSD
    /// that is out may still have data, and a destroyed one that is in keeps a replica missing.
    /// </summary>
    public IEnumerable<Remedy> ForAwaitedOsds()
    {
        HashSet<int> blockers = [.. input.Pgs.SelectMany(static view => view.Stat?.BlockedBy ?? [])];
        IEnumerable<OsdId> down = FindOsds(static osd => !osd.Up && (osd.In || !(osd.Destroyed || osd.New)));
        return ForEach(down.OrderByDescending(osd => blockers.Contains(osd.Value)).ToArray(), For);
    }

    /// <summary>Returns the remedy that drains a running OSD before its disk is replaced.</summary>
    public Remedy DrainAndReplace(OsdId osd, bool encrypt = false)
    {
        RemedyStep[] steps = [Run("osd replace", $"{osd}"), InstallDisk(osd, encrypt)];
        return Risky(GetRiskOfReplacing(osd, RemedyRisk.None), $"Replace {osd}", steps);
    }

    /// <summary>Returns the remedy that discards a running OSD's data, although no other OSD may have it.</summary>
    public Remedy Discard(OsdId osd)
    {
        RemedyStep[] steps =
        [
            DaemonSteps.ForOsd(input.Map, osd).Stop(),
            Run("osd down", $"{osd}"),
            Run("osd destroy", $"{osd}", Confirmation),
            InstallDisk(osd),
        ];
        return Risky(RemedyRisk.LosesData, $"Discard the data on {osd}", steps)
            .If(ConditionKind.DataExpendable, "you do not need the writes that only it has", $"{osd}");
    }

    /// <summary>PGs of pools that are missing from the map are neither drained nor recovered elsewhere.</summary>
    private RemedyRisk GetRiskOfReplacing(OsdId osd, RemedyRisk usualRisk)
    {
        bool hasOrphanedPgs = input.Stats.GetOsdStat(osd) is { OrphanedPgs: > 0 };
        return hasOrphanedPgs ? RemedyRisk.LosesData : usualRisk;
    }

    private IEnumerable<OsdId> FindOsds(Func<OsdState, bool> predicate) =>
        Enumerable
            .Range(0, input.Map.Osds.Length)
            .Where(id => input.Map.Osds[id] is OsdState osd && predicate(osd))
            .Select(static id => new OsdId(id));

    private IEnumerable<Remedy> ForDestroyed(OsdId osd, OsdState state)
    {
        // The OSD cannot be marked out while the other hosts are too few, or too full, to take its data.
        Remedy addHost = SpaceRemedies.AddHost().If("it replaces a host that is permanently lost");
        return [Safe($"Give {osd} a new disk", InstallDisk(osd)), .. RecoverElsewhere(osd, state), addHost];
    }

    private IEnumerable<Remedy> RepairLinks(OsdId osd, OsdState state)
    {
        if (state.Hold is not { IsConfirmed: true } hold)
        {
            yield break;
        }

        string instruction =
            $"repair the network or the firewall between {osd} and {string.Join(", ", hold.Witnesses)}";
        RemedyStep repair = DaemonSteps.ForOsd(input.Map, osd).Create(HostAction.RepairLinks, instruction);
        yield return Safe($"Reconnect {osd}", repair);
    }

    private IEnumerable<Remedy> Start(OsdId osd, OsdState state)
    {
        DaemonSteps daemon = DaemonSteps.ForOsd(input.Map, osd);
        Remedy start = Safe($"Start {osd}", daemon.ReadLog(), daemon.Start());

        if (state.IsMarkedLost)
        {
            start = start.If(ConditionKind.DaemonStopped, "its disk works, although it was marked lost", $"{osd}");
        }
        else if (state.IsKeptDown)
        {
            // Such an OSD was running when it last tried to boot, and a restart does not end its hold.
            start = start.If(ConditionKind.DaemonStopped, "it is not running", $"{osd}");
        }

        yield return start;

        if (input.Map.Flags.HasFlag(OsdMapFlags.NoUp))
        {
            yield return PgRemedies.Unset("noup");
        }
    }

    /// <summary>
    /// Returns the ways to recover the data of a down OSD on others, which only active PGs can do. A destroyed
    /// or lost OSD will not return, so its PGs may need other OSDs to become active at all.
    /// </summary>
    private IEnumerable<Remedy> RecoverElsewhere(OsdId osd, OsdState state)
    {
        bool mayBeNeeded = !state.Destroyed && !state.IsMarkedLost && !Dependencies.AreAllActive;
        if (!state.In || mayBeNeeded)
        {
            yield break;
        }

        if (input.MarkOutForecasts.Any(forecast => forecast.Osd == osd && forecast.Blocker is null))
        {
            RemedyStep wait = WaitFor(WaitEvent.MarkOut, "The cluster then recovers its data on other OSDs");
            yield return Safe($"Wait until {osd} is marked out", wait);
        }

        yield return MarkOut(osd);
    }

    public static Remedy MarkOut(OsdId osd) =>
        Safe($"Mark {osd} out", Run("osd out", $"{osd}")).If("other OSDs can take its data");

    private Remedy ReplaceLostDisk(OsdId osd, OsdState state)
    {
        List<RemedyStep> steps = [];

        // The replacement waits while a PG is inactive, unless the OSD has been marked lost.
        if (Dependencies.BlocksReplacements && !state.IsMarkedLost)
        {
            steps.Add(Run("osd lost", $"{osd}", Confirmation));
        }

        // The replacement of an OSD that was stopped or is kept down on purpose is refused without --now.
        bool isDownOnPurpose =
            state.IsKeptDown || input.State.GetOsdRecord(osd).DownByCommand || input.State.InMaintenance.Contains(osd);
        steps.Add(isDownOnPurpose ? Run("osd replace", $"{osd}", Flag("--now")) : Run("osd replace", $"{osd}"));
        steps.Add(InstallDisk(osd));

        if (Dependencies.CanLoseDataWith(osd, state))
        {
            return Risky(RemedyRisk.LosesData, $"Give up the data on {osd}", [.. steps])
                .If(ConditionKind.DownOsdsLost, "no OSD that is down can ever be started again", $"{osd}");
        }

        RemedyRisk risk = Dependencies.AreAllClean ? RemedyRisk.None : RemedyRisk.ReducesRedundancy;
        return Risky(risk, $"Replace {osd}", [.. steps])
            .If(ConditionKind.DiskLost, "its disk is permanently lost", $"{osd}");
    }

    /// <summary>The monitors refuse or delay each of these while a PG of a known pool needs the OSD.</summary>
    private IEnumerable<Remedy> ForFailingDisk(OsdId osd, OsdState state)
    {
        yield return CheckDisk(osd);

        if (state.IsSlow)
        {
            yield return ReturnToService(osd);
        }

        if (state.In)
        {
            yield return MarkOut(osd);
        }

        yield return DrainAndReplace(osd).If("its disk is failing");

        RemedyStep[] steps = [Run("osd replace", $"{osd}", Flag("--now")), InstallDisk(osd)];
        RemedyRisk risk = GetRiskOfReplacing(osd, RemedyRisk.ReducesRedundancy);
        yield return Risky(risk, $"Replace {osd} without draining it", steps)
            .If(ConditionKind.LastResort, "no other OSD can take its data", $"{osd}");
    }

    private Remedy CheckDisk(OsdId osd)
    {
        RemedyStep check = DaemonSteps
            .ForOsd(input.Map, osd)
            .Create(HostAction.Inspect, "look for errors, and for other users of the disk", "smartctl -a DISK");
        return Safe($"Check the disk of {osd}", check);
    }

    private static Remedy ReturnToService(OsdId osd) =>
        Safe($"Return {osd} to normal service", Run("osd in", $"{osd}")).If("its disk is fast again");

    /// <summary>The monitors refuse this while a PG needs the OSD.</summary>
    private Remedy ReplaceHeldDisk(OsdId osd)
    {
        RemedyStep[] steps = [Run("osd replace", $"{osd}", Flag("--now")), InstallDisk(osd)];
        RemedyRisk risk = GetRiskOfReplacing(osd, RemedyRisk.ReducesRedundancy);
        return Risky(risk, $"Replace {osd} now", steps).If("its disk is failing");
    }

    private RemedyStep InstallDisk(OsdId osd, bool encrypt = false) =>
        DaemonSteps
            .ForOsd(input.Map, osd)
            .Create(
                HostAction.ReplaceDisk,
                $"recreate {osd} on an empty disk",
                $"cairn-bootstrap-osd --id {osd.Value} --block DISK{(encrypt ? " --encrypt" : "")}"
            );
}
