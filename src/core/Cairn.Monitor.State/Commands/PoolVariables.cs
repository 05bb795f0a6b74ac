using System.Globalization;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Commands;

/// <summary>
/// Sets an option of a pool. Those that the cluster may not be able to follow have a method here; <see cref="PoolOptions"/> has them all.
/// </summary>
internal static class PoolVariables
{
    private const int OptionCharsMax = 1024;

    public static ChangeResult Set(Draft draft, PoolSet command)
    {
        if (draft.Map.FindPool(command.Pool) is not { } pool)
        {
            return ChangeResult.NotFound(ErrorCode.PoolNotFound, $"there is no pool '{command.Pool}'");
        }

        (Pool? changed, ChangeResult? problem) = Change(draft, pool, command);
        if (changed is null)
        {
            return problem!;
        }

        if (!changed.Equals(pool))
        {
            draft.SetPool(changed with { LastChange = draft.Next });
        }

        // A typo must not look like a setting that took effect.
        string note = changed.Options.ContainsKey(command.Variable) && PoolOptions.Find(command.Variable, draft.Rules) is null
            ? ", which is kept, but means nothing to the cluster"
            : command.Variable == "pg_num" && PoolOptions.IsAutoscaled(pool) && !PoolOptions.IsAutoscaled(changed)
            ? $", and stays so until 'cairn pool set {pool.Name} pg_autoscale_mode on'"
            : "";
        return ChangeResult.Ok($"pool '{pool.Name}': {command.Variable} is {command.Value}{note}") with { Pool = pool.Id };
    }

    private static (Pool? Changed, ChangeResult? Problem) Change(Draft draft, Pool pool, PoolSet command) => command.Variable switch
    {
        "size" => Size(draft, pool, command),
        "min_size" => MinSize(pool, command),
        "pg_num" => PgNum(draft, pool, command),
        "pgp_num" => PgpNum(draft, pool, command),
        "crush_rule" => Rule(draft, pool, command),
        "pg_autoscale_mode" when draft.Rules >= Rules.Operations => command.Value is "on" or "off"
            ? (PoolOptions.WithAutoscale(pool, command.Value == "on"), null)
            : Bad(command, "on or off"),
        _ => PoolOptions.Find(command.Variable, draft.Rules) is { } option ? Option(pool, command, option) : Keep(pool, command),
    };

    private static (Pool?, ChangeResult?) Size(Draft draft, Pool pool, PoolSet command)
    {
        if (!TryNumber(command.Value, out uint size))
        {
            return Bad(command, "a number of copies");
        }

        if (pool.Flags.HasFlag(PoolFlags.NoSizeChange))
        {
            return (null, ChangeResult.Refused(ErrorCode.PoolProtected, $"pool '{pool.Name}' has the flag nosizechange"));
        }

        // As in Ceph, min_size follows the size unless it was set by hand.
        int minSize = pool.MinSize == pool.Size - (pool.Size / 2) ? (int)(size - (size / 2)) : Math.Min(pool.MinSize, (int)size);
        if (PoolLimits.CheckCopies((int)size, minSize) is { } wrong)
        {
            return (null, ChangeResult.Invalid(wrong));
        }

        if (size == 1 && pool.Size != 1 && !command.Force)
        {
            return (null, ChangeResult.Refused(
                ErrorCode.ConfirmationRequired, "with one copy the loss of any OSD loses data: force it if that is meant"));
        }

        if (size > pool.Size && !command.Force
            && PoolLimits.CheckFit(draft, pool.Name, (int)size, pool.PgNum, draft.Map.Crush.Rules[pool.CrushRule], pool.Id) is { } tooLarge)
        {
            return (null, ChangeResult.Refused(ErrorCode.PlacementImpossible, tooLarge));
        }

        return (pool with { Size = (int)size, MinSize = minSize }, null);
    }

    private static (Pool?, ChangeResult?) MinSize(Pool pool, PoolSet command) =>
        !TryNumber(command.Value, out uint minSize) ? Bad(command, "a number of copies")
        : PoolLimits.CheckCopies(pool.Size, (int)minSize) is { } wrong ? (null, ChangeResult.Invalid(wrong))
        : (pool with { MinSize = (int)minSize }, null);

    private static (Pool?, ChangeResult?) PgNum(Draft draft, Pool pool, PoolSet command)
    {
        if (!TryNumber(command.Value, out uint pgNum))
        {
            return Bad(command, "a number of PGs");
        }

        if (PoolLimits.CheckPgs(pgNum, 1) is { } wrong)
        {
            return (null, ChangeResult.Invalid(wrong));
        }

        if (pool.Flags.HasFlag(PoolFlags.NoPgChange))
        {
            return (null, ChangeResult.Refused(ErrorCode.PoolProtected, $"pool '{pool.Name}' has the flag nopgchange"));
        }

        if (pgNum < pool.PgNum)
        {
            return (null, ChangeResult.Refused(
                ErrorCode.InvalidArgument,
                $"pg_num is {pool.PgNum} and can't be lowered: this version splits PGs but does not merge them"));
        }

        if (draft.Rules >= Rules.Operations)
        {
            bool isByHand = command.AutoscalerReason.Length == 0;
            if (!isByHand && !PoolOptions.IsAutoscaled(pool))
            {
                return (null, ChangeResult.Refused(
                    ErrorCode.ConcurrentChange, $"pool '{pool.Name}' was taken from the autoscaler meanwhile"));
            }

            pool = isByHand ? PoolOptions.WithAutoscale(pool, isOn: false) : pool;
        }

        return PoolLimits.CheckFit(draft, pool.Name, pool.Size, pgNum, draft.Map.Crush.Rules[pool.CrushRule], pool.Id) is { } tooLarge
            && !command.Force
            ? (null, ChangeResult.Refused(ErrorCode.PlacementImpossible, tooLarge))
            : (pool with { PgNum = pgNum }, null);
    }

    private static (Pool?, ChangeResult?) PgpNum(Draft draft, Pool pool, PoolSet command) =>
        !TryNumber(command.Value, out uint pgpNum) ? Bad(command, "a number of PGs")
        : PoolLimits.CheckPgs(pool.PgNum, pgpNum) is { } wrong ? (null, ChangeResult.Invalid(wrong))
        : draft.Rules < Rules.CheckedEdits ? (pool with { PgpNum = pgpNum }, null)
        : pool.Flags.HasFlag(PoolFlags.NoPgChange) ? (null, ChangeResult.Refused(
            ErrorCode.PoolProtected, $"pool '{pool.Name}' has the flag nopgchange"))
        : pgpNum < pool.PgpNum ? (null, ChangeResult.Refused(
            ErrorCode.InvalidArgument, $"pgp_num is {pool.PgpNum} and can't be lowered: it follows pg_num"))
        : (pool with { PgpNum = pgpNum }, null);

    private static (Pool?, ChangeResult?) Rule(Draft draft, Pool pool, PoolSet command)
    {
        CrushRule? rule = draft.Map.Crush.FindRule(command.Value);
        return rule is null ? (null, ChangeResult.NotFound(ErrorCode.CrushRuleNotFound, $"there is no CRUSH rule '{command.Value}'"))
            : !command.Force && PoolLimits.CheckFit(draft, pool.Name, pool.Size, pool.PgNum, rule, pool.Id) is { } tooLarge
                ? (null, ChangeResult.Refused(ErrorCode.PlacementImpossible, tooLarge))
            : (pool with { CrushRule = rule.Id }, null);
    }

    /// <summary>Sets an option that needs no check against the cluster.</summary>
    private static (Pool?, ChangeResult?) Option(Pool pool, PoolSet command, PoolOption option)
    {
        if (option.Unit == PoolUnit.Flag)
        {
            return command.Value switch
            {
                "true" or "1" or "yes" => (option.Set(pool, 1), null),
                "false" or "0" or "no" => (option.Set(pool, 0), null),
                _ => Bad(command, "true or false"),
            };
        }

        return ulong.TryParse(command.Value, NumberStyles.None, CultureInfo.InvariantCulture, out ulong value)
            ? (option.Set(pool, value), null)
            : Bad(command, option.Unit == PoolUnit.Seconds ? "a number of seconds" : "a number, 0 for no limit");
    }

    /// <summary>Stores an option that this version does not know, for other software to use.</summary>
    private static (Pool?, ChangeResult?) Keep(Pool pool, PoolSet command) =>
        command.Variable.Length is 0 or > OptionCharsMax || command.Value.Length > OptionCharsMax
            ? (null, ChangeResult.Invalid($"an option's name and value have at most {OptionCharsMax} characters"))
            : (pool with
            {
                Options = command.Value.Length == 0 ? pool.Options.Remove(command.Variable)
                    : pool.Options.SetItem(command.Variable, command.Value),
            }, null);

    private static (Pool?, ChangeResult?) Bad(PoolSet command, string expected) =>
        (null, ChangeResult.Invalid($"{command.Variable} '{command.Value}': expected {expected}"));

    private static bool TryNumber(string text, out uint value) =>
        uint.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out value) && value <= int.MaxValue;
}
