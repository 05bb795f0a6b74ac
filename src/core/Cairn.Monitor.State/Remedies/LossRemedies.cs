using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Losses;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Losses;
using Cairn.Monitor.State.Stats;
using static Cairn.Monitor.State.Remedies.RemedyFactory;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Monitor.State.Remedies;

/// <summary>The remedies that accept a loss of data, and that acknowledge it afterward.</summary>
internal static class LossRemedies
{
    public const string AllDownOsdsLost = "no OSD that is down can ever be started again";

    public static RemedyStep ListAffected() =>
        Run("loss ls").Noting("List the volumes, buckets and objects that are affected");

    /// <summary>Offers to give up what incomplete PGs lack, once they no longer wait for any OSD.</summary>
    public static IEnumerable<Remedy> ForIncompletePgs(HealthInput input)
    {
        IEnumerable<PgView> acceptable = input.Pgs.Where(LossChecker.CanAccept);
        foreach (IGrouping<LossKind, PgView> group in acceptable.GroupBy(static view => view.PendingLoss))
        {
            string[] pgs = [.. group.Take(HealthCheckCollector.MaxDetailLines).Select(static view => $"{view.Pg}")];
            string title = $"Give up {Describe(group.Key)} of {DescribePgs(pgs, total: group.Count())}";
            yield return Risky(RemedyRisk.LosesData, title, ListAffected(), Accept(pgs, group.Key))
                .If(ConditionKind.DownOsdsLost, AllDownOsdsLost);
        }
    }

    /// <summary>
    /// Returns the remedies for PGs whose search for their data waits for the reply of an OSD that is up. That OSD and
    /// the PG's primary may exchange no heartbeats, so no other check reports a broken link between them.
    /// </summary>
    public static IEnumerable<Remedy> ForSilentOsds(HealthInput input)
    {
        OsdMap map = input.Map;
        IEnumerable<(OsdId Silent, OsdId Primary)> links = input
            .Pgs.SelectMany(view =>
                ListQueriedOsds(view).Where(map.IsUp).Select(osd => (osd, view.Mapping.ActingPrimary))
            )
            .Distinct();
        List<Remedy> remedies = [.. ForEach(links, link => [Reconnect(map, link.Silent, link.Primary)])];

        // An OSD that one PG cannot reach may be the primary of another, so only one PG is given up at a time.
        PgView? blocked = input.Pgs.FirstOrDefault(view => WaitsOnlyForFewReplies(map, view));
        if (blocked is not null)
        {
            remedies.Add(AcceptWithoutReplies(map, blocked));
        }

        return remedies;
    }

    private static IEnumerable<OsdId> ListQueriedOsds(PgView view)
    {
        if (view.PendingLoss != LossKind.None)
        {
            return ListBlockers(view);
        }

        // All peering waits for the PG's members, and their heartbeats reveal a broken link.
        bool isPeering = view.States.HasFlag(PgStates.Peering) && !view.States.HasFlag(PgStates.Stale);
        if (!isPeering || view.Stat is null)
        {
            return [];
        }

        return ListBlockers(view).Except(view.Mapping.Up).Except(view.Mapping.Acting);
    }

    private static IEnumerable<OsdId> ListBlockers(PgView view) =>
        view.Stat!.BlockedBy.Select(static id => new OsdId(id));

    /// <summary>A PG that has just become incomplete is waiting for every OSD of the cluster.</summary>
    private static bool WaitsOnlyForFewReplies(OsdMap map, PgView view) =>
        view.PendingLoss != LossKind.None
        && view.Stat!.BlockedBy.Count is > 0 and <= HealthCheckCollector.MaxDetailLines
        && ListBlockers(view).All(map.IsUp);

    private static Remedy Reconnect(OsdMap map, OsdId silent, OsdId primary)
    {
        string instruction = $"repair the network or the firewall between {silent} and {primary}";
        RemedyStep repair = DaemonSteps.ForOsd(map, silent).Create(HostAction.RepairLinks, instruction);
        return Safe($"Reconnect {silent} to {primary}", repair).If("it has not replied after a few seconds");
    }

    /// <summary>A PG asks only the OSDs that are up. A copy on another one is deleted when that OSD starts again.</summary>
    private static Remedy AcceptWithoutReplies(OsdMap map, PgView view)
    {
        DaemonSteps[] silent = [.. ListBlockers(view).Select(osd => DaemonSteps.ForOsd(map, osd))];
        string names = string.Join(", ", silent.Select(static osd => osd.Daemon));
        RemedyStep[] steps =
        [
            ListAffected(),
            .. silent.Select(static osd => osd.Stop()),
            WaitFor(WaitEvent.Peering, $"Health then no longer shows PG {view.Pg} as blocked"),
            Accept([$"{view.Pg}"], view.PendingLoss),
            .. silent.Select(static osd => osd.Start()),
        ];

        string title = $"Give up {Describe(view.PendingLoss)} of PG {view.Pg} without a reply from {names}";
        string condition =
            "the network cannot be repaired, clients can do without the stopped OSDs for a moment, "
            + "and you need no copy of the PG that they or the OSDs that are down may have";
        return Risky(RemedyRisk.LosesData, title, steps).If(ConditionKind.DataExpendable, condition);
    }

    private static RemedyStep Accept(string[] pgs, LossKind loss)
    {
        RemedyArgument[] kind = loss == LossKind.AllObjects ? [Flag("--all-objects")] : [];
        return Run("loss accept", [.. pgs, .. kind, Confirmation]);
    }

    private static string Describe(LossKind loss) => loss == LossKind.AllObjects ? "all objects" : "the latest writes";

    private static string DescribePgs(string[] listed, int total)
    {
        if (total > listed.Length)
        {
            return $"the first {listed.Length} of {total} PGs";
        }

        return total == 1 ? $"PG {listed[0]}" : $"{total} PGs";
    }

    /// <summary>The command names an epoch, so that it cannot acknowledge a loss that nobody has seen.</summary>
    public static IEnumerable<Remedy> ForRecordedLosses(HealthInput input)
    {
        LossRecord[] losses = [.. input.Map.Losses.Unacknowledged];
        List<RemedyStep> steps = [ListAffected()];

        // These steps come first, because the repair of the indexes needs the S3 catalog.
        foreach (ServiceObject lost in ServiceObject.ListGivenUp(input.Map).Where(static o => o.NeedsAdministrator))
        {
            steps.Add(Perform(HostAction.RestoreData, $"For {lost.Title}, {lost.GetAdvice(input.Map)}"));
        }

        Pool? indexPool = input.Map.FindPool(ServiceKeyOwner.S3.Pool);
        bool mayAffectIndexes = losses.Any(loss => loss.Pg.Pool == indexPool?.Id);
        if (mayAffectIndexes)
        {
            steps.Add(Run("s3 repair").Noting("Make rolled-back ranges of keys usable, and check for lost ones"));
            steps.Add(
                Perform(
                    HostAction.RestoreData,
                    "Repeat the recent uploads, deletions, object locks, ACLs and tags in the listed ranges of keys"
                )
            );
        }

        foreach (LossRecord loss in VolumeCatalogLoss.List(input.Map))
        {
            steps.Add(Perform(HostAction.RestoreData, $"Note that {VolumeCatalogLoss.Describe(input.Map, loss)}"));
        }

        steps.Add(Perform(HostAction.RestoreData, "Restore what is affected from backups, or remove it"));
        steps.Add(Run("loss ack", $"{losses[^1].Epoch.Value}"));
        yield return Safe("Restore what was lost, and acknowledge the loss", [.. steps]);

        if (mayAffectIndexes)
        {
            RemedyStep repair = Run("s3 repair", Confirmation);
            yield return Risky(
                    RemedyRisk.LosesData,
                    "Make lost ranges of keys empty and usable",
                    ListAffected(),
                    repair
                )
                .If("a bucket has lost a range of keys");
        }
    }
}
