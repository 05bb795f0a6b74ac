using Cairn.Crush;
using Cairn.Crush.Mapping;
using Cairn.Crush.Text;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Commands;

/// <summary>Replaces the whole CRUSH map from a text. The new map must keep what the cluster depends on.</summary>
internal static class CrushMapReplacement
{
    private const int TriesMax = 1000;
    private const int PlacesTried = 3;
    private const uint OldWeightMax = CrushText.PacificDeviceWeightMax << 16;
    private const int TextCharsMax = 16 << 20;

    /// <summary>The most steps in one rule. Real rules have three to ten.</summary>
    private const int StepsMax = 100;

    public static ChangeResult Set(Draft draft, CrushSetMap command)
    {
        if (command.Text.Length > TextCharsMax)
        {
            return ChangeResult.Invalid(ErrorCode.CrushMapTooComplex, $"a CRUSH map has at most {TextCharsMax} characters of text");
        }

        CrushMap crush;
        try
        {
            crush = CrushText.Read(command.Text);
            crush.Validate();
        }
        catch (CrushTextException wrong)
        {
            return ChangeResult.Invalid(wrong.Code, $"the CRUSH map can't be read: {wrong.Message}");
        }

        bool hasLargeDevices = crush.Buckets.Values.Any(static b => b.Items.Any(static i => i.Id >= 0 && i.Weight > OldWeightMax));
        if (draft.Rules < Rules.OneHistory && hasLargeDevices)
        {
            return ChangeResult.Invalid(
                ErrorCode.CrushMapInvalid, $"the CRUSH map can't be read: device weight limited to {CrushText.PacificDeviceWeightMax}");
        }

        if (MostTries(crush) is > TriesMax and int tries)
        {
            return ChangeResult.Invalid(
                ErrorCode.CrushMapTooComplex,
                $"the CRUSH map asks for {tries} tries: more than {TriesMax} only cost time, in every client");
        }

        if (draft.Rules >= Rules.OneHistory && FindSlowRule(crush) is { } slow)
        {
            return ChangeResult.Invalid(ErrorCode.CrushMapTooComplex, slow);
        }

        foreach (Pool pool in draft.Map.Pools.Values)
        {
            if (!crush.Rules.ContainsKey(pool.CrushRule))
            {
                return ChangeResult.Refused(ErrorCode.InUse, $"the map has no rule {pool.CrushRule}, which pool '{pool.Name}' uses");
            }
        }

        for (int i = 0; !command.Force && i < draft.Map.Osds.Length; i++)
        {
            bool placed = draft.Map.Crush.Devices.ContainsKey(i);
            if (draft.Map.Osds[i] is not null && placed && !crush.Devices.ContainsKey(i))
            {
                return ChangeResult.Refused(ErrorCode.InUse, $"the map has no osd.{i}, which exists: remove the OSD first");
            }
        }

        return CrushEdit.Store(draft, crush, command.Force, "CRUSH map set");
    }

    /// <summary>
    /// Each OSD and client maps PGs by these rules, and the monitors try them out, again whenever they start: a slow one would stop them
    /// all.
    /// </summary>
    private static string? FindSlowRule(CrushMap crush)
    {
        if (crush.Rules.Values.FirstOrDefault(static r => r.Steps.Length > StepsMax) is { } longest)
        {
            return $"CRUSH rule '{longest.Name}' has {longest.Steps.Length} steps, at most {StepsMax} are allowed";
        }

        // With all devices out, CRUSH uses up all its tries and finds nothing. That is the worst case.
        int[] places = new int[PlacesTried];
        long spent = 0;
        foreach (CrushRule rule in crush.Rules.Values)
        {
            crush.Mapper.Map(rule.Id, 0, places, reweights: default, ChooseArgs.DefaultSet, tries: default, out int work);
            spent += work;
            if (spent > CrushMapper.WorkMax)
            {
                return $"CRUSH rule '{rule.Name}' takes too long to find no place: it has too many tries or steps";
            }
        }

        return null;
    }

    private static int MostTries(CrushMap crush) => crush.Rules.Values.SelectMany(r => r.Steps)
        .Where(s => s.Op is CrushOp.SetChooseTries or CrushOp.SetChooseLeafTries
            or CrushOp.SetChooseLocalTries or CrushOp.SetChooseLocalFallbackTries)
        .Select(s => s.Arg1)
        .Concat([crush.Tunables.ChooseTotalTries, crush.Tunables.ChooseLocalTries, crush.Tunables.ChooseLocalFallbackTries])
        .Max();
}
