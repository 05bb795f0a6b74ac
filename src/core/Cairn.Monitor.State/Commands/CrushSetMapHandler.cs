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

    /// <summary>The maximum number of steps in a rule. Real rules have three to ten.</summary>
    private const int MaxSteps = 100;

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
            crush = CrushText.Read(command.Text);
            crush.Validate();
        }
        catch (CrushTextException exception)
        {
            return ChangeResult.Invalid(exception.Code, $"cannot parse the CRUSH map: {exception.Message}");
        }

        if (GetMaxTries(crush) is > MaxTries and int tries)
        {
            return ChangeResult.Invalid(
                ErrorCode.CrushMapTooComplex,
                $"the CRUSH map specifies {tries} tries, which exceeds the limit of {MaxTries}"
            );
        }

        if (ValidateRuleCost(crush) is { } slow)
        {
            return ChangeResult.Invalid(ErrorCode.CrushMapTooComplex, slow);
        }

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

        for (int i = 0; !command.Force && i < draft.Map.Osds.Length; i++)
        {
            bool placed = draft.Map.Crush.Devices.ContainsKey(i);
            if (draft.Map.Osds[i] is not null && placed && !crush.Devices.ContainsKey(i))
            {
                return ChangeResult.Refused(
                    ErrorCode.InUse,
                    $"the new CRUSH map does not contain osd.{i}, which still exists; remove the OSD first"
                );
            }
        }

        return CrushEditApplier.ValidateAndStore(draft, crush, command.Force, "set the CRUSH map");
    }

    /// <summary>
    /// Returns an error if a rule is too slow. Every OSD and client maps PGs with these rules, and the monitors
    /// evaluate them again on each restart, so a slow rule would stall them all.
    /// </summary>
    private static string? ValidateRuleCost(CrushMap crush)
    {
        if (crush.Rules.Values.FirstOrDefault(static r => r.Steps.Length > MaxSteps) is { } longest)
        {
            return $"CRUSH rule '{longest.Name}' has {longest.Steps.Length} steps, but the limit is {MaxSteps}";
        }

        // The worst case: with all devices out, CRUSH exhausts its tries and finds nothing.
        int[] results = new int[TrialReplicas];
        long spent = 0;
        foreach (CrushRule rule in crush.Rules.Values)
        {
            crush.Mapper.Map(
                rule.Id,
                0,
                results,
                reweights: default,
                ChooseArgs.DefaultSet,
                tries: default,
                out int work
            );
            spent += work;
            if (spent > CrushMapper.MaxWork)
            {
                return $"CRUSH rule '{rule.Name}' takes too long to evaluate when no OSD is available; reduce its number of tries or steps";
            }
        }

        return null;
    }

    private static int GetMaxTries(CrushMap crush) =>
        crush
            .Rules.Values.SelectMany(r => r.Steps)
            .Where(s =>
                s.Op
                    is CrushOp.SetChooseTries
                        or CrushOp.SetChooseLeafTries
                        or CrushOp.SetChooseLocalTries
                        or CrushOp.SetChooseLocalFallbackTries
            )
            .Select(s => s.Arg1)
            .Concat([
                crush.Tunables.ChooseTotalTries,
                crush.Tunables.ChooseLocalTries,
                crush.Tunables.ChooseLocalFallbackTries,
            ])
            .Max();
}
