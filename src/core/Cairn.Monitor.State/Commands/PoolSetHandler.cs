using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Redundancy;

namespace Cairn.Monitor.State.Commands;

/// <summary>
/// Sets a pool option. Options that must be validated against the cluster have a method here; <see cref="PoolOptions"/>
/// lists all of them.
/// </summary>
internal static class PoolSetHandler
{
    private const int MaxOptionLength = 1024;

    /// <summary>Sets one option of a pool. The map changes only if the option gets a different value.</summary>
    public static ChangeResult Set(Draft draft, PoolSet command)
    {
        Pool? pool = draft.Map.FindPool(command.Pool);
        if (pool is null)
        {
            return ChangeResult.NotFound(ErrorCode.PoolNotFound, $"pool '{command.Pool}' does not exist");
        }

        PoolUpdate update = GetUpdate(draft, pool, command);
        if (update.IsRefused)
        {
            return update.Refusal;
        }

        Pool changed = update.Pool;
        if (!changed.Equals(pool))
        {
            draft.SetPool(changed with { LastChange = draft.NextEpoch });
        }

        string note = GetNote(command, pool, changed);
        string message = $"set pool '{pool.Name}' {command.Variable} to {command.Value}{note}";
        return ChangeResult.Ok(message) with { Pool = pool.Id };
    }

    /// <summary>
    /// Returns the end of the reply if the command has an unexpected effect; otherwise an empty string.
    /// </summary>
    private static string GetNote(PoolSet command, Pool before, Pool after)
    {
        // A typo must not look like a setting that took effect.
        if (after.Options.ContainsKey(command.Variable) && PoolOptions.Find(command.Variable) is null)
        {
            return " (unknown option; stored, but ignored)";
        }

        if (command.Variable == "pg_num" && PoolOptions.IsAutoscaled(before) && !PoolOptions.IsAutoscaled(after))
        {
            return $" and disabled autoscaling; re-enable it with 'cairn pool set {before.Name} pg_autoscale_mode on'";
        }

        return "";
    }

    /// <summary>Returns the pool with the command's setting, or the refusal. The draft is not changed.</summary>
    private static PoolUpdate GetUpdate(Draft draft, Pool pool, PoolSet command)
    {
        bool isPartOfProfile = command.Variable is "size" or "k" or "m" or "stripe_unit" or "erasure_code_profile";
        if (isPartOfProfile && pool.Type == PoolType.Erasure)
        {
            return PoolUpdate.Refuse(
                ErrorCode.InvalidArgument,
                $"the profile of erasure-coded pool '{pool.Name}' cannot be changed; "
                    + "create another pool, and copy the data to it"
            );
        }

        return command.Variable switch
        {
            "size" => SetSize(draft, pool, command),
            "min_size" => SetMinSize(pool, command),
            "pg_num" => SetPgNum(draft, pool, command),
            "pgp_num" => SetPgpNum(pool, command),
            "crush_rule" => SetCrushRule(draft, pool, command),
            "pg_autoscale_mode" => SetAutoscaleMode(pool, command),
            _ => SetOption(pool, command),
        };
    }

    /// <summary>Returns the pool with a new number of replicas and a matching min_size, or the refusal.</summary>
    private static PoolUpdate SetSize(Draft draft, Pool pool, PoolSet command)
    {
        if (!TryParseNumber(command.Value, out int size))
        {
            return RefuseValue(command, "a number of replicas");
        }

        if (pool.Flags.HasFlag(PoolFlags.NoSizeChange))
        {
            return PoolUpdate.Refuse(
                ErrorCode.PoolProtected,
                $"cannot change the size of pool '{pool.Name}': its nosizechange flag is set"
            );
        }

        // A min_size that equals the default follows the size. Any other is kept, but cannot exceed the size.
        bool hasDefaultMinSize = pool.MinSize == PoolLimits.GetDefaultMinSize(pool.Size);
        int minSize = hasDefaultMinSize ? PoolLimits.GetDefaultMinSize(size) : Math.Min(pool.MinSize, size);
        string? error = PoolLimits.ValidateSize(size, minSize);
        if (error is not null)
        {
            return PoolUpdate.Refuse(ChangeResult.Invalid(error));
        }

        if (size == 1 && pool.Size != 1 && !command.Force)
        {
            return PoolUpdate.Refuse(
                ErrorCode.ConfirmationRequired,
                "with a pool size of 1, the loss of any OSD causes data loss; use --force to set it anyway"
            );
        }

        // The administrator has chosen this size, so health must no longer offer a larger one.
        Pool changed = PoolOptions.DesiredSize.SetValue(pool with { Size = size, MinSize = minSize }, 0);

        // Only a larger size can exceed what the OSDs can accommodate.
        return size > pool.Size ? AcceptIfPlaceable(draft, changed, command) : PoolUpdate.Accept(changed);
    }

    private static PoolUpdate SetMinSize(Pool pool, PoolSet command)
    {
        if (!TryParseNumber(command.Value, out int minSize))
        {
            return RefuseValue(command, "a number of replicas");
        }

        string? error = PoolLimits.ValidateSize(pool.Size, minSize, pool.DataShards);
        if (error is not null)
        {
            return PoolUpdate.Refuse(ChangeResult.Invalid(error));
        }

        // Setting min_size is the last step in widening a pool. Afterward, MinSizePolicy must leave the pool alone.
        Pool changed = pool with { MinSize = minSize };
        bool hasDesiredSize = pool.Size == RedundancyPolicy.GetDesiredSize(pool);
        return PoolUpdate.Accept(hasDesiredSize ? PoolOptions.DesiredSize.SetValue(changed, 0) : changed);
    }

    /// <summary>
    /// Returns the pool with a new pg_num, which must not be lower than the current one, or the refusal.
    /// </summary>
    private static PoolUpdate SetPgNum(Draft draft, Pool pool, PoolSet command)
    {
        if (!TryParseNumber(command.Value, out int pgNum))
        {
            return RefuseValue(command, "a number of PGs");
        }

        // Only pg_num is validated here, so pgp_num is given a value that is always valid.
        string? error = PoolLimits.ValidatePgCounts((uint)pgNum, pgpNum: 1);
        if (error is not null)
        {
            return PoolUpdate.Refuse(ChangeResult.Invalid(error));
        }

        if (pool.Flags.HasFlag(PoolFlags.NoPgChange))
        {
            return PoolUpdate.Refuse(
                ErrorCode.PoolProtected,
                $"cannot change pg_num of pool '{pool.Name}': its nopgchange flag is set"
            );
        }

        if (pgNum < pool.PgNum)
        {
            return PoolUpdate.Refuse(
                ErrorCode.InvalidArgument,
                $"cannot decrease pg_num below {pool.PgNum}: PG merging is not supported"
            );
        }

        return ApplyPgNum(draft, pool, (uint)pgNum, command);
    }

    /// <summary>Returns the pool with a pg_num from an administrator or the autoscaler, or the refusal.</summary>
    private static PoolUpdate ApplyPgNum(Draft draft, Pool pool, uint pgNum, PoolSet command)
    {
        // A manual change turns the autoscaler off. A change by the autoscaler is obsolete if that has happened since.
        bool isManual = command.AutoscalerReason.Length == 0;
        if (isManual)
        {
            pool = PoolOptions.WithAutoscale(pool, isOn: false);
        }
        else if (!PoolOptions.IsAutoscaled(pool))
        {
            return PoolUpdate.Refuse(
                ErrorCode.ConcurrentChange,
                $"autoscaling is no longer enabled for pool '{pool.Name}'"
            );
        }

        return AcceptIfPlaceable(draft, pool with { PgNum = pgNum }, command);
    }

    /// <summary>
    /// Returns the pool with a new pgp_num, which must not be lower than the current one, or the refusal.
    /// </summary>
    private static PoolUpdate SetPgpNum(Pool pool, PoolSet command)
    {
        if (!TryParseNumber(command.Value, out int pgpNum))
        {
            return RefuseValue(command, "a number of PGs");
        }

        string? error = PoolLimits.ValidatePgCounts(pool.PgNum, (uint)pgpNum);
        if (error is not null)
        {
            return PoolUpdate.Refuse(ChangeResult.Invalid(error));
        }

        if (pool.Flags.HasFlag(PoolFlags.NoPgChange))
        {
            return PoolUpdate.Refuse(
                ErrorCode.PoolProtected,
                $"cannot change pgp_num of pool '{pool.Name}': its nopgchange flag is set"
            );
        }

        if (pgpNum < pool.PgpNum)
        {
            return PoolUpdate.Refuse(
                ErrorCode.InvalidArgument,
                $"cannot decrease pgp_num below its current value of {pool.PgpNum}"
            );
        }

        return PoolUpdate.Accept(pool with { PgpNum = (uint)pgpNum });
    }

    private static PoolUpdate SetCrushRule(Draft draft, Pool pool, PoolSet command)
    {
        CrushRule? rule = draft.Map.Crush.FindRule(command.Value);
        if (rule is null)
        {
            string message = $"CRUSH rule '{command.Value}' does not exist";
            return PoolUpdate.Refuse(ChangeResult.NotFound(ErrorCode.CrushRuleNotFound, message));
        }

        ChangeResult? refusal = pool.Type == PoolType.Erasure ? ErasurePools.CheckRule(rule) : null;
        if (refusal is not null)
        {
            return PoolUpdate.Refuse(refusal);
        }

        return AcceptIfPlaceable(draft, pool with { CrushRule = rule.Id }, command);
    }

    private static PoolUpdate SetAutoscaleMode(Pool pool, PoolSet command) =>
        command.Value switch
        {
            "on" => PoolUpdate.Accept(PoolOptions.WithAutoscale(pool, isOn: true)),
            "off" => PoolUpdate.Accept(PoolOptions.WithAutoscale(pool, isOn: false)),
            _ => RefuseValue(command, "on or off"),
        };

    /// <summary>Sets an option that does not need to be validated against the cluster.</summary>
    private static PoolUpdate SetOption(Pool pool, PoolSet command)
    {
        PoolOption? option = PoolOptions.Find(command.Variable);
        if (option is null)
        {
            return SetCustomOption(pool, command);
        }

        if (option.Unit == PoolOptionUnit.Flag)
        {
            return command.Value switch
            {
                "true" or "1" or "yes" => PoolUpdate.Accept(option.SetValue(pool, 1)),
                "false" or "0" or "no" => PoolUpdate.Accept(option.SetValue(pool, 0)),
                _ => RefuseValue(command, "true or false"),
            };
        }

        if (!ulong.TryParse(command.Value, NumberStyles.None, CultureInfo.InvariantCulture, out ulong value))
        {
            bool isDuration = option.Unit == PoolOptionUnit.Seconds;
            string expected = isDuration ? "a number of seconds" : "a non-negative integer (0 means no limit)";
            return RefuseValue(command, expected);
        }

        return PoolUpdate.Accept(option.SetValue(pool, value));
    }

    /// <summary>
    /// Stores an option that this release does not know, for other software to use. An empty value removes the option.
    /// </summary>
    private static PoolUpdate SetCustomOption(Pool pool, PoolSet command)
    {
        if (command.Variable.Length is 0 or > MaxOptionLength || command.Value.Length > MaxOptionLength)
        {
            string message = $"option names and values must not exceed {MaxOptionLength} characters";
            return PoolUpdate.Refuse(ChangeResult.Invalid(message));
        }

        if (command.Value.Length == 0)
        {
            return PoolUpdate.Accept(pool with { Options = pool.Options.Remove(command.Variable) });
        }

        return PoolUpdate.Accept(pool with { Options = pool.Options.SetItem(command.Variable, command.Value) });
    }

    /// <summary>Accepts the changed pool if the OSDs can accommodate it, or if the command is forced.</summary>
    private static PoolUpdate AcceptIfPlaceable(Draft draft, Pool changed, PoolSet command)
    {
        if (command.Force)
        {
            return PoolUpdate.Accept(changed);
        }

        ChangeResult? refusal = PoolLimits.CheckChangedPool(draft, changed);
        return refusal is null ? PoolUpdate.Accept(changed) : PoolUpdate.Refuse(refusal);
    }

    private static PoolUpdate RefuseValue(PoolSet command, string expected)
    {
        string message = $"invalid value '{command.Value}' for {command.Variable}: expected {expected}";
        return PoolUpdate.Refuse(ChangeResult.Invalid(message));
    }

    /// <summary>Parses a number that consists only of digits, and is therefore never negative.</summary>
    private static bool TryParseNumber(string text, out int value) =>
        int.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out value);

    /// <summary>Either the pool with the new setting, or the refusal of the command.</summary>
    private readonly record struct PoolUpdate(Pool? Pool, ChangeResult? Refusal)
    {
        [MemberNotNullWhen(true, nameof(Refusal))]
        [MemberNotNullWhen(false, nameof(Pool))]
        public bool IsRefused => Refusal is not null;

        public static PoolUpdate Accept(Pool pool) => new(pool, Refusal: null);

        public static PoolUpdate Refuse(ChangeResult refusal) => new(Pool: null, refusal);

        public static PoolUpdate Refuse(ErrorCode code, string message) => Refuse(ChangeResult.Refused(code, message));
    }
}
