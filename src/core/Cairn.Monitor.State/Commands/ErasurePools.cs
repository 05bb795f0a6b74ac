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

    /// <summary>A smaller unit is less than a checksum block of the store. Only tests force one.</summary>
    private const int MinUnitBytes = 4 << 10;
    private const int MaxUnitBytes = 1 << 20;

    public static int GetUnitBytes(PoolCreate command) =>
        command.StripeUnitBytes == 0 ? DefaultUnitBytes : (int)command.StripeUnitBytes;

    public static string GetRuleName(PoolCreate command) =>
        command.CrushRule.Length > 0 ? command.CrushRule : $"erasure-{GetDomain(command)}";

    public static ChangeResult? CheckProfile(PoolCreate command)
    {
        long parityShards = command.Size - command.DataShards;
        if (command.DataShards is < MinDataShards or > MaxDataShards || parityShards is < 1 or > MaxParityShards)
        {
            return ChangeResult.Invalid(
                $"invalid profile {command.DataShards}+{parityShards}: use {MinDataShards} to {MaxDataShards} data shards "
                    + $"and 1 to {MaxParityShards} parity shards"
            );
        }

        int unit = GetUnitBytes(command);
        if (!BitOperations.IsPow2(unit) || unit > MaxUnitBytes || (unit < MinUnitBytes && !command.Force))
        {
            return ChangeResult.Invalid("the stripe unit must be a power of two from 4 KiB to 1 MiB");
        }

        if (command.CrushRule.Length > 0 && command.FailureDomain.Length > 0)
        {
            return ChangeResult.Invalid("specify either a CRUSH rule or a failure domain");
        }

        return null;
    }

    /// <summary>
    /// A replicated rule shifts the later OSDs when one fails, so all of their shards would have to move.
    /// </summary>
    public static ChangeResult? CheckRule(CrushRule rule) =>
        rule.Type == CrushRuleType.Erasure
            ? null
            : ChangeResult.Invalid(
                $"CRUSH rule '{rule.Name}' is for replicated pools; use 'cairn osd crush rule create-erasure'"
            );

    public static CrushMap EnsureRule(Draft draft, PoolCreate command)
    {
        if (draft.Map.Crush.FindRule(GetRuleName(command)) is not null)
        {
            return draft.Map.Crush;
        }

        CrushEditor editor = new(draft.Map.Crush);
        editor.Rules.CreateErasure(GetRuleName(command), "default", GetDomain(command));
        return editor.ToMap();
    }

    /// <summary>Suggests the most efficient profile for each of 1 to 3 parity shards.</summary>
    public static string DescribeShortage(string pool, int dataShards, int size, CrushRule rule, int domains)
    {
        string[] fitting =
        [
            .. Enumerable
                .Range(1, 3)
                .Where(m => domains - m >= Math.Max(MinDataShards, m))
                .Select(m => $"{domains - m}+{m}"),
        ];
        return $"pool '{pool}' needs {size} failure domains for {dataShards}+{size - dataShards}, "
            + $"but CRUSH rule '{rule.Name}' has only {domains}; "
            + (
                fitting.Length > 0
                    ? $"profiles that fit: {string.Join(", ", fitting)}"
                    : "no profile fits, so use a replicated pool"
            );
    }

    private static string GetDomain(PoolCreate command) =>
        command.FailureDomain.Length > 0 ? command.FailureDomain : "host";
}
