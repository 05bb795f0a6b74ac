using Cairn.Crush;
using Cairn.Crush.Mapping;
using Cairn.Crush.Text;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Commands;

/// <summary>
/// Replaces the entire CRUSH map from its text form. The new map must retain everything that the cluster depends on.
/// </summary>
internal static class CrushSetMapHandler
{
    private const int MaxTries = 1000;
    private const int TrialReplicas = 3;
    private const int MaxTextLength = 16 << 20;

    /// <summary>A map with 10,000 OSDs, each on a host of its own, needs half of this.</summary>
    private const long MaxParserBytes = 48 << 20;

    /// <summary>The maximum number of steps in a rule. Real rules have three to ten.</summary>
    private const int MaxSteps = 100;

    /// <summary>
    /// Parses and stores a CRUSH map, unless it is too expensive to evaluate, or lacks a rule or an OSD that is in use.
    /// Forcing allows missing OSDs, but not missing rules.
    /// </summary>
    public static ChangeResult Set(Draft draft, CrushSetMap command)
    {
        if (command.Text.Length > MaxTextLength)
        {
            return ChangeResult.Invalid(
                ErrorCode.CrushMapTooComplex,
                $"the CRUSH map text must not be longer than {MaxTextLength} characters"
            );
        }

        CrushMap crush;
        try
        {
            long maxBytes = draft.IsFromRelease01 ? long.MaxValue : MaxParserBytes;
            crush = CrushText.Read(command.Text, maxBytes: maxBytes);
            crush.Validate();
        }
        catch (CrushTextException exception)
        {
            return ChangeResult.Invalid(exception.Code, $"cannot parse the CRUSH map: {exception.Message}");
        }

        ChangeResult? refusal = CheckComplexity(crush) ?? CheckKeepsRules(draft, crush);
        if (!command.Force)
        {
            refusal ??= CheckKeepsOsds(draft, crush);
        }

        if (refusal is not null)
        {
            return refusal;
        }

        return CrushEditApplier.ValidateAndStore(draft, crush, command.Force, "set the CRUSH map");
    }

    /// <summary>Refuses a map that allows too many tries, or whose rules are too slow to evaluate.</summary>
    private static ChangeResult? CheckComplexity(CrushMap crush)
    {
        int tries = GetMaxTries(crush);
        if (tries > MaxTries)
        {
            return ChangeResult.Invalid(
                ErrorCode.CrushMapTooComplex,
                $"the CRUSH map specifies {tries} tries, which exceeds the limit of {MaxTries}"
            );
        }

        string? costError = ValidateRuleCost(crush);
        if (costError is not null)
        {
            return ChangeResult.Invalid(ErrorCode.CrushMapTooComplex, costError);
        }

        return null;
    }

    /// <summary>Refuses a map that lacks the rule of a pool.</summary>
    private static ChangeResult? CheckKeepsRules(Draft draft, CrushMap crush)
    {
        foreach (Pool pool in draft.Map.Pools.Values)
        {
            if (!crush.Rules.ContainsKey(pool.CrushRule))
            {
                return ChangeResult.Refused(
                    ErrorCode.InUse,
                    $"the new CRUSH map does not contain rule {pool.CrushRule}, which is in use by pool '{pool.Name}'"
                );
            }
        }

        return null;
    }

    /// <summary>Refuses a map that lacks an OSD that exists and is in the current CRUSH map.</summary>
    private static ChangeResult? CheckKeepsOsds(Draft draft, CrushMap crush)
    {
        for (int i = 0; i < draft.Map.Osds.Length; i++)
        {
            bool exists = draft.Map.Osds[i] is not null;
            bool isInCurrentMap = draft.Map.Crush.Devices.ContainsKey(i);
            if (exists && isInCurrentMap && !crush.Devices.ContainsKey(i))
            {
                return ChangeResult.Refused(
                    ErrorCode.InUse,
                    $"the new CRUSH map does not contain osd.{i}, which still exists; remove the OSD first"
                );
            }
        }

        return null;
    }

    /// <summary>
    /// Returns an error if a rule is too slow. Every OSD and client maps PGs with these rules, and the monitors
    /// evaluate them again on each restart, so a slow rule would stall them all.
    /// </summary>
    private static string? ValidateRuleCost(CrushMap crush)
    {
        CrushRule? tooLong = crush.Rules.Values.FirstOrDefault(static rule => rule.Steps.Length > MaxSteps);
        if (tooLong is not null)
        {
            return $"CRUSH rule '{tooLong.Name}' has {tooLong.Steps.Length} steps, but the limit is {MaxSteps}";
        }

        // The work limit applies to all rules together.
        long totalWork = 0;
        foreach (CrushRule rule in crush.Rules.Values)
        {
            totalWork += MeasureWorstCaseWork(crush, rule);
            if (totalWork > CrushMapper.MaxWork)
            {
                return $"CRUSH rule '{rule.Name}' takes too long to evaluate when no OSD is available; "
                    + "reduce its number of tries or steps";
            }
        }

        return null;
    }

    /// <summary>
    /// Returns the work that a rule takes in its worst case. Without reweights, all devices are out, so CRUSH exhausts
    /// its tries and finds nothing.
    /// </summary>
    private static int MeasureWorstCaseWork(CrushMap crush, CrushRule rule)
    {
        int[] results = new int[TrialReplicas];
        crush.Mapper.Map(
            rule.Id,
            x: 0,
            results,
            reweights: default,
            ChooseArgs.DefaultSet,
            tries: default,
            out int work
        );
        return work;
    }

    /// <summary>Returns the highest number of tries that a tunable or a step of a rule specifies.</summary>
    private static int GetMaxTries(CrushMap crush)
    {
        CrushTunables tunables = crush.Tunables;
        List<int> tries = [tunables.ChooseTotalTries, tunables.ChooseLocalTries, tunables.ChooseLocalFallbackTries];
        foreach (CrushRule rule in crush.Rules.Values)
        {
            tries.AddRange(rule.Steps.Where(static step => SetsTries(step.Op)).Select(static step => step.Arg1));
        }

        return tries.Max();
    }

    private static bool SetsTries(CrushOp op) =>
        op
            is CrushOp.SetChooseTries
                or CrushOp.SetChooseLeafTries
                or CrushOp.SetChooseLocalTries
                or CrushOp.SetChooseLocalFallbackTries;
}
