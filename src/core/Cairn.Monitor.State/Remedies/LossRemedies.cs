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
            string lost = group.Key == LossKind.AllObjects ? "all objects" : "the latest writes";
            string subject = DescribePgs(pgs, total: group.Count());
            RemedyArgument[] kind = group.Key == LossKind.AllObjects ? [Flag("--all-objects")] : [];
            RemedyStep accept = Run("loss accept", [.. pgs, .. kind, Confirmation]);
            yield return Risky(RemedyRisk.LosesData, $"Give up {lost} of {subject}", ListAffected(), accept)
                .If(ConditionKind.DownOsdsLost, AllDownOsdsLost);
        }
    }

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

        Pool? indexPool = input.Map.FindPool(ServiceKeyOwner.S3.Pool);
        bool mayAffectIndexes = losses.Any(loss => loss.Pg.Pool == indexPool?.Id);
        if (mayAffectIndexes)
        {
            steps.Add(Run("s3 repair").Noting("Check that no bucket has lost a range of keys"));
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
