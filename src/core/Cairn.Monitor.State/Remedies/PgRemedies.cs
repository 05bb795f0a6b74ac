using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Stats;
using static Cairn.Monitor.State.Remedies.RemedyFactory;

namespace Cairn.Monitor.State.Remedies;

/// <summary>The remedies for PGs that are unavailable, degraded, damaged or not scrubbed.</summary>
internal sealed class PgRemedies(HealthInput input, OsdRemedies osds, SpaceRemedies space)
{
    private const OsdMapFlags RecoveryFlags = OsdMapFlags.NoRecover | OsdMapFlags.NoBackfill | OsdMapFlags.NoRebalance;

    /// <summary>The states of a PG that lacks data without which it cannot become active.</summary>
    private const PgStates StuckStates = PgStates.Down | PgStates.Incomplete;

    public static Remedy Unset(string flag) =>
        Safe($"Unset {flag}", Run("osd unset", flag)).If("the work for which it was set is finished");

    public IEnumerable<Remedy> ForUnavailable()
    {
        List<Remedy> remedies = [];
        Remedy[] forOsds = [.. osds.ForAwaitedOsds()];
        Remedy[] forStuckPgs = FindFormerOsdsIfStuck();
        bool isPeering = input.Pgs.Any(static view => view.States.HasFlag(PgStates.Peering));
        bool hasOtherCause = forOsds.Length > 0 || forStuckPgs.Length > 0;
        if (isPeering || !hasOtherCause)
        {
            remedies.Add(Safe("Wait for peering", WaitFor(WaitEvent.Peering, "This normally takes a few seconds")));
        }

        remedies.AddRange(forOsds);
        remedies.AddRange(LossRemedies.ForSilentOsds(input));
        remedies.AddRange(forStuckPgs);
        remedies.AddRange(AddOsdsIfUndersized());
        remedies.AddRange(LossRemedies.ForIncompletePgs(input));
        return remedies;
    }

    public IEnumerable<Remedy> ForDegraded()
    {
        Remedy[] obstacles = [.. ForBlockedRecovery(), .. AddOsdsIfUndersized(), .. ResolveUnfoundIfAny()];
        if (obstacles.Length > 0)
        {
            return obstacles;
        }

        RemedyStep wait = WaitFor(WaitEvent.Recovery, "The number of degraded objects should be decreasing");
        return [Safe("Wait for recovery", wait)];
    }

    /// <summary>Returns the remedies for whatever keeps data from moving: flags, down OSDs and full OSDs.</summary>
    public IEnumerable<Remedy> ForBlockedRecovery()
    {
        const PgStates TooFull = PgStates.BackfillTooFull | PgStates.RecoveryTooFull;
        bool lacksSpace = input.Pgs.Any(static view => (view.States & TooFull) != PgStates.None);
        return [.. UnsetFlags(RecoveryFlags), .. osds.ForDownOsds(), .. lacksSpace ? space.ForShortage() : []];
    }

    /// <summary>
    /// Returns the remedies for whatever keeps an operation waiting. An OSD that is down is an obstacle only while a PG
    /// is inactive or has unfound objects, or its mark-out is pending.
    /// </summary>
    public IEnumerable<Remedy> ForBlockedOperation()
    {
        bool needsOsds = input.Pgs.Any(static view =>
            !view.States.HasFlag(PgStates.Active) || view.Stat?.ObjectsUnfound > 0
        );
        return
        [
            .. ForBlockedRecovery(),
            .. needsOsds ? osds.ForAwaitedOsds() : [],
            .. LossRemedies.ForSilentOsds(input),
            .. FindFormerOsdsIfStuck(),
            .. AddOsdsIfUndersized(),
            .. LossRemedies.ForIncompletePgs(input),
        ];
    }

    public IEnumerable<Remedy> ForDamaged(string[] pgs)
    {
        IEnumerable<PgView> withUnfound = input.Pgs.Where(static view => view.States.HasFlag(PgStates.RecoveryUnfound));
        string[] unfound = [.. withUnfound.Take(pgs.Length).Select(static view => $"{view.Pg}")];
        IEnumerable<Remedy> repairs = ForEach(pgs.Except(unfound), ForInconsistent);

        // An OSD that is down may have the only good copy, even if it is out.
        return [.. repairs, .. osds.ForAwaitedOsds(), .. ForEach(unfound, GiveUpUnfound)];
    }

    public IEnumerable<Remedy> ForUnfound(string[] pgs) => [.. osds.ForAwaitedOsds(), .. ForEach(pgs, GiveUpUnfound)];

    public IEnumerable<Remedy> ForScrubErrors(string[] osdNames)
    {
        if (osdNames.Length == 0)
        {
            RemedyStep wait = WaitFor(WaitEvent.Retry, "It traces the errors to their OSDs");
            return [Safe("Wait for the pending deep scrub", wait)];
        }

        return ForEach(osdNames, ForOsdWithScrubErrors);
    }

    private IEnumerable<Remedy> ForInconsistent(string pg)
    {
        // Only a clean PG can be scrubbed, and without a scrub the list of its damaged objects may be out of date.
        PgView? view = input.Pgs.FirstOrDefault(view => $"{view.Pg}" == pg);
        if (view is null || !HasOnlyUnrepairableErrors(view) || !view.States.HasFlag(PgStates.Clean))
        {
            return [Repair($"Repair PG {pg}", pg)];
        }

        Remedy replace = Risky(
            RemedyRisk.LosesData,
            $"Replace the objects of PG {pg} that cannot be repaired",
            Run("scrub", pg, Flag("--repair")).Noting("Exclude the objects that have been overwritten since"),
            Run("pg list-inconsistent", pg).Noting("List the objects that have no authoritative copy"),
            Perform(
                HostAction.RestoreData,
                "Restore or remove them, or the volumes and S3 objects that they are part of"
            ),
            Perform(HostAction.RestoreData, "Remove the snapshots of them that cannot be read"),
            Run("scrub", pg, Flag("--repair"))
        );
        return [replace.If(ConditionKind.DownOsdsLost, LossRemedies.AllDownOsdsLost)];
    }

    /// <summary>Damage that cannot be repaired moves with the data, so another disk would not help either.</summary>
    private IEnumerable<Remedy> ForOsdWithScrubErrors(string osd)
    {
        int id = OsdRemedies.Parse(osd).Value;
        PgView[] affected = [.. input.Pgs.Where(view => view.Stat?.ScrubErrorsByOsd.Any(e => e.Osd == id) == true)];
        bool isFutile = affected.Length > 0 && affected.All(HasOnlyUnrepairableErrors);
        if (isFutile)
        {
            return [Safe($"Resolve the errors on {osd}", Manually("Follow the remedies of PG_DAMAGED"))];
        }

        return [Repair($"Repair the PGs of {osd}", osd), .. osds.For(new OsdId(id))];
    }

    private static bool HasOnlyUnrepairableErrors(PgView view) =>
        view.Stat is { UnrepairableScrubErrors: > 0 } stat && stat.UnrepairableScrubErrors == stat.ScrubErrors;

    public IEnumerable<Remedy> ForOverdueScrubs(string[] pgs) =>
        [.. UnsetFlags(OsdMapFlags.NoScrub), Safe("Scrub the listed PGs now", Run("scrub", [.. pgs]))];

    public IEnumerable<Remedy> ForOverdueDeepScrubs(string[] pgs) =>
        [
            .. UnsetFlags(OsdMapFlags.NoScrub | OsdMapFlags.NoDeepScrub),
            Safe("Deep scrub the listed PGs now", Run("scrub", [.. pgs, Flag("--deep")])),
            Safe(
                    "Allow more time for deep scrubs",
                    Run("config set", "osd", "osd_deep_scrub_interval", Placeholder("DURATION"))
                )
                .If("the disks are too large or too busy to keep up"),
        ];

    public static IEnumerable<Remedy> ForSlowOps(string osd) =>
        [
            Safe(
                $"Find what the requests on {osd} are waiting for",
                Run("osd ops", osd, Flag("--slow")),
                Manually("Follow the remedies of the check that reports that PG or disk"),
                Manually("If no check does, test the network between the PG's hosts, and compare their MTU settings")
            ),
        ];

    public IEnumerable<Remedy> ForUnavailableCatalog() =>
        [
            .. UnsetFlags(OsdMapFlags.Pause | OsdMapFlags.Full),
            Safe(
                "Make the PG of the catalog writable",
                Run("osd map", Placeholder("POOL"), "volumes"),
                Manually("Follow the remedies of the check that reports that PG, or a full OSD of it")
            ),
        ];

    public IEnumerable<Remedy> ForTooFewOsds()
    {
        IEnumerable<OsdId> acting = input.Pgs.SelectMany(static view => view.Mapping.Acting);
        OsdId[] outOsds = [.. acting.Where(osd => input.Map.GetOsd(osd) is { In: false }).Distinct().Order()];
        IEnumerable<Remedy> markIn = ForEach(outOsds, static osd => [OsdRemedies.MarkIn(osd)]);
        PgId[] undersized = [.. input.Pgs.Where(HasTooFewOsds).Select(static view => view.Pg)];
        Pool[] pools = [.. undersized.Select(static pg => pg.Pool).Distinct().Select(id => input.Map.Pools[id])];
        IEnumerable<Remedy> reweight = WeightRemedies.ForUndersizedPgs(input.Map, undersized);
        return [.. reweight, .. space.AddFailureDomains(pools), .. markIn];
    }

    /// <summary>If no OSD that is in is down, a PG can have too few OSDs only because CRUSH finds no more.</summary>
    private IEnumerable<Remedy> AddOsdsIfUndersized()
    {
        if (input.Map.Osds.Any(static osd => osd is { Up: false, In: true }) || !input.Pgs.Any(HasTooFewOsds))
        {
            return [];
        }

        return [.. osds.ForAwaitedOsds(), .. ForTooFewOsds()];
    }

    private bool HasTooFewOsds(PgView view) =>
        view.Mapping.Up.Count(static osd => osd.IsValid) < input.Map.Pools[view.Pg.Pool].Size;

    private IEnumerable<Remedy> UnsetFlags(OsdMapFlags flags) =>
        OsdMapFlagNames.GetNames(input.Map.Flags & flags).Select(Unset);

    private Remedy[] FindFormerOsdsIfStuck()
    {
        PgView? stuck = input.Pgs.FirstOrDefault(static view => (view.States & StuckStates) != PgStates.None);
        return stuck is null ? [] : [FindFormerOsds(stuck.Pg)];
    }

    /// <summary>The OSDs that have a PG's data may have been removed from the map, so no other remedy names them.</summary>
    private static Remedy FindFormerOsds(PgId pg) =>
        Safe(
            $"Find the data of PG {pg}",
            Run("pg query", $"{pg}").Noting("List the OSDs that had it"),
            Manually(
                $"Start one of them, or run 'cairn-osd store export --block DISK {pg} FILE' on its host and import the "
                    + "file into a stopped OSD"
            )
        );

    private static Remedy Repair(string title, string target) => Safe(title, Run("scrub", target, Flag("--repair")));

    private IEnumerable<Remedy> ResolveUnfoundIfAny()
    {
        if (input.Pgs.Any(static view => view.Stat?.ObjectsUnfound > 0))
        {
            yield return Safe("Resolve the unfound objects", Manually("Follow the remedies of OBJECT_UNFOUND"));
        }
    }

    private IEnumerable<Remedy> GiveUpUnfound(string pg)
    {
        Remedy delete = MarkUnfoundLost(pg, "delete", $"Delete the unfound objects of PG {pg}");
        bool canRevert = PgId.TryParse(pg, out PgId id) && input.Map.Pools[id.Pool].Type == PoolType.Replicated;
        if (!canRevert)
        {
            // An object is also unfound while a disk fails to read some of its blocks, which may be temporary.
            const string StillUnfound =
                "they are still unfound ten minutes after all down OSDs have been given up, "
                + "and the read errors in the primary's journal, if any, are permanent";
            return [delete.If(ConditionKind.DownOsdsLost, StillUnfound)];
        }

        string title = $"Revert the unfound objects of PG {pg}, and delete those without an older version";
        Remedy revert = MarkUnfoundLost(pg, "revert", title);
        return
        [
            revert.If(ConditionKind.DownOsdsLost, LossRemedies.AllDownOsdsLost),
            delete.If(ConditionKind.RevertFailed, $"the revert fails, and {LossRemedies.AllDownOsdsLost}", pg),
        ];
    }

    private static Remedy MarkUnfoundLost(string pg, string action, string title) =>
        Risky(
            RemedyRisk.LosesData,
            title,
            LossRemedies.ListAffected(),
            Run("pg mark-unfound-lost", pg, action, Confirmation)
        );
}
