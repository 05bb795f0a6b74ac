using System.Numerics;
using Cairn.Crush;
using Cairn.Crush.Editing;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Namespaces;

namespace Cairn.Monitor.State.Commands;

/// <summary>
/// The rules that apply only to erasure-coded pools. A pool's profile is k, m and the stripe unit, and never changes.
/// </summary>
internal static class ErasurePools
{
    private const int MinDataShards = 2;
    private const int MaxDataShards = 16;
    private const int MaxParityShards = 8;
    private const int DefaultUnitBytes = 16 << 10;

    /// <summary>The size of a checksum block of the store. Only tests force a smaller stripe unit.</summary>
    private const int MinUnitBytes = 4 << 10;

    private const int MaxUnitBytes = 1 << 20;

    private const int MaxSuggestedParityShards = 3;

    public static int GetUnitBytes(PoolCreate command) =>
        command.StripeUnitBytes == 0 ? DefaultUnitBytes : (int)command.StripeUnitBytes;

    public static string GetRuleName(PoolCreate command) =>
        command.CrushRule.Length > 0 ? command.CrushRule : $"erasure-{GetDomain(command)}";

    /// <summary>
    /// Returns the refusal if the shard counts or the stripe unit of a new pool are invalid, or null.
    /// </summary>
    public static ChangeResult? CheckProfile(PoolCreate command)
    {
        // The size of an erasure-coded pool counts both its data shards and its parity shards.
        long parityShards = command.Size - command.DataShards;
        bool hasValidDataShards = command.DataShards is >= MinDataShards and <= MaxDataShards;
        bool hasValidParityShards = parityShards is >= 1 and <= MaxParityShards;
        if (!hasValidDataShards || !hasValidParityShards)
        {
            return ChangeResult.Invalid(
                $"invalid profile {command.DataShards}+{parityShards}: "
                    + $"use {MinDataShards} to {MaxDataShards} data shards and 1 to {MaxParityShards} parity shards"
            );
        }

        int unit = GetUnitBytes(command);
        bool isTooSmall = unit < MinUnitBytes && !command.Force;
        if (!BitOperations.IsPow2(unit) || unit > MaxUnitBytes || isTooSmall)
        {
            return ChangeResult.Invalid("the stripe unit must be a power of two from 4 KiB to 1 MiB");
        }

        return null;
    }

    /// <summary>
    /// Refuses a rule that is not for erasure-coded pools. A replicated rule shifts the later OSDs when one fails, so
    /// all of their shards would have to move.
    /// </summary>
    public static ChangeResult? CheckRule(CrushRule rule)
    {
        if (rule.Type == CrushRuleType.Erasure)
        {
            return null;
        }

        return ChangeResult.Invalid(
            $"CRUSH rule '{rule.Name}' is for replicated pools; use 'cairn osd crush rule create-erasure'"
        );
    }

    /// <summary>Returns the CRUSH map with the pool's rule added if it is missing. The draft is not changed.</summary>
    public static CrushMap EnsureRule(Draft draft, PoolCreate command)
    {
        string ruleName = GetRuleName(command);
        if (draft.Map.Crush.FindRule(ruleName) is not null)
        {
            return draft.Map.Crush;
        }

        CrushEditor editor = new(draft.Map.Crush);
        editor.Rules.CreateErasure(ruleName, "default", GetDomain(command));
        return editor.ToMap();
    }

    /// <summary>
    /// Explains that a rule has too few failure domains, and suggests the most efficient profile for each of 1 to 3
    /// parity shards.
    /// </summary>
    public static string DescribeShortage(string pool, int dataShards, int size, CrushRule rule, int domains)
    {
        List<string> profiles = [];
        for (int m = 1; m <= MaxSuggestedParityShards; m++)
        {
            int k = domains - m;
            if (k >= MinDataShards && k >= m)
            {
                profiles.Add($"{k}+{m}");
            }
        }

        string advice =
            profiles.Count > 0
                ? $"profiles that fit: {string.Join(", ", profiles)}"
                : "no profile fits, so use a replicated pool";
        return $"pool '{pool}' needs {size} failure domains for {dataShards}+{size - dataShards}, "
            + $"but CRUSH rule '{rule.Name}' has only {domains}; {advice}";
    }

    private static string GetDomain(PoolCreate command) =>
        command.FailureDomain.Length > 0 ? command.FailureDomain : "host";
}
