using System.Globalization;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Commands;

/// <summary>
/// Sets a pool option. Options that must be validated against the cluster have a method here; <see cref="PoolOptions"/>
/// lists all of them.
/// </summary>
internal static class PoolSetHandler
{
    private const int MaxOptionLength = 1024;

    public static ChangeResult Set(Draft draft, PoolSet command)
    {
        if (draft.Map.FindPool(command.Pool) is not { } pool)
        {
            return ChangeResult.NotFound(ErrorCode.PoolNotFound, $"pool '{command.Pool}' does not exist");
        }

        if (PoolIdentityHandler.ValidateName(pool, command.HasExpectedId ? command.ExpectedId : null) is { } renamed)
        {
            return renamed;
        }

        (Pool? changed, ChangeResult? problem) = ApplyChange(draft, pool, command);
        if (changed is null)
        {
            return problem!;
        }

        if (!changed.Equals(pool))
        {
            draft.SetPool(changed with { LastChange = draft.NextEpoch });
        }

        string suffix = "";
        if (changed.Options.ContainsKey(command.Variable) && PoolOptions.Find(command.Variable) is null)
        {
            // A typo must not look like a setting that took effect.
            suffix = " (unknown option; stored, but ignored)";
        }
        else if (command.Variable == "pg_num" && PoolOptions.IsAutoscaled(pool) && !PoolOptions.IsAutoscaled(changed))
        {
            suffix = $" and disabled autoscaling; re-enable it with 'cairn pool set {pool.Name} pg_autoscale_mode on'";
        }

        return ChangeResult.Ok($"set pool '{pool.Name}' {command.Variable} to {command.Value}{suffix}") with
        {
            Pool = pool.Id,
        };
    }

    private static (Pool? Changed, ChangeResult? Problem) ApplyChange(Draft draft, Pool pool, PoolSet command) =>
        command.Variable switch
        {
            "size" or "k" or "m" or "stripe_unit" or "erasure_code_profile" when pool.Type == PoolType.Erasure => (
                null,
                ChangeResult.Refused(
                    ErrorCode.InvalidArgument,
                    $"the profile of erasure-coded pool '{pool.Name}' cannot be changed; create another pool, and copy the data to it"
                )
            ),
            "size" => SetSize(draft, pool, command),
            "min_size" => SetMinSize(pool, command),
            "pg_num" => SetPgNum(draft, pool, command),
            "pgp_num" => SetPgpNum(pool, command),
            "crush_rule" => SetCrushRule(draft, pool, command),
            "pg_autoscale_mode" => command.Value is "on" or "off"
                ? (PoolOptions.WithAutoscale(pool, command.Value == "on"), null)
                : CreateValueError(command, "on or off"),
            _ => PoolOptions.Find(command.Variable) is { } poolOption
                ? SetOption(pool, command, poolOption)
                : SetCustomOption(pool, command),
        };

    private static (Pool?, ChangeResult?) SetSize(Draft draft, Pool pool, PoolSet command)
    {
        if (!TryParseNumber(command.Value, out uint replicas))
        {
            return CreateValueError(command, "a number of replicas");
        }

        if (pool.Flags.HasFlag(PoolFlags.NoSizeChange))
        {
            return (
                null,
                ChangeResult.Refused(
                    ErrorCode.PoolProtected,
                    $"cannot change the size of pool '{pool.Name}': its nosizechange flag is set"
                )
            );
        }

        // As in Ceph, min_size follows the size unless it was set manually.
        int newMinSize =
            pool.MinSize == pool.Size - (pool.Size / 2)
                ? (int)(replicas - (replicas / 2))
                : Math.Min(pool.MinSize, (int)replicas);
        if (PoolLimits.ValidateSize((int)replicas, newMinSize) is { } error)
        {
            return (null, ChangeResult.Invalid(error));
        }

        if (replicas == 1 && pool.Size != 1 && !command.Force)
        {
            return (
                null,
                ChangeResult.Refused(
                    ErrorCode.ConfirmationRequired,
                    "with a pool size of 1, the loss of any OSD causes data loss; use --force to set it anyway"
                )
            );
        }

        if (
            replicas > pool.Size
            && !command.Force
            && PoolLimits.ValidatePlacement(
                draft,
                pool.Name,
                (int)replicas,
                pool.PgNum,
                draft.Map.Crush.Rules[pool.CrushRule],
                pool.Id
            )
                is { } tooLarge
        )
        {
            return (null, ChangeResult.Refused(ErrorCode.PlacementImpossible, tooLarge));
        }

        return (pool with { Size = (int)replicas, MinSize = newMinSize }, null);
    }

    private static (Pool?, ChangeResult?) SetMinSize(Pool pool, PoolSet command) =>
        !TryParseNumber(command.Value, out uint requested) ? CreateValueError(command, "a number of replicas")
        : PoolLimits.ValidateSize(pool.Size, (int)requested, pool.DataShards) is { } error
            ? (null, ChangeResult.Invalid(error))
        : (pool with { MinSize = (int)requested }, null);

    private static (Pool?, ChangeResult?) SetPgNum(Draft draft, Pool pool, PoolSet command)
    {
        if (!TryParseNumber(command.Value, out uint requested))
        {
            return CreateValueError(command, "a number of PGs");
        }

        if (PoolLimits.ValidatePgCounts(requested, 1) is { } error)
        {
            return (null, ChangeResult.Invalid(error));
        }

        if (pool.Flags.HasFlag(PoolFlags.NoPgChange))
        {
            return (
                null,
                ChangeResult.Refused(
                    ErrorCode.PoolProtected,
                    $"cannot change pg_num of pool '{pool.Name}': its nopgchange flag is set"
                )
            );
        }

        if (requested < pool.PgNum)
        {
            return (
                null,
                ChangeResult.Refused(
                    ErrorCode.InvalidArgument,
                    $"cannot decrease pg_num below {pool.PgNum}: PG merging is not supported"
                )
            );
        }

        bool isManual = command.AutoscalerReason.Length == 0;
        if (!isManual && !PoolOptions.IsAutoscaled(pool))
        {
            return (
                null,
                ChangeResult.Refused(
                    ErrorCode.ConcurrentChange,
                    $"autoscaling is no longer enabled for pool '{pool.Name}'"
                )
            );
        }

        pool = isManual ? PoolOptions.WithAutoscale(pool, isOn: false) : pool;

        return
            PoolLimits.ValidatePlacement(
                draft,
                pool.Name,
                pool.Size,
                requested,
                draft.Map.Crush.Rules[pool.CrushRule],
                pool.Id
            )
                is { } tooLarge
            && !command.Force
            ? (null, ChangeResult.Refused(ErrorCode.PlacementImpossible, tooLarge))
            : (pool with { PgNum = requested }, null);
    }

    private static (Pool?, ChangeResult?) SetPgpNum(Pool pool, PoolSet command) =>
        !TryParseNumber(command.Value, out uint requested) ? CreateValueError(command, "a number of PGs")
        : PoolLimits.ValidatePgCounts(pool.PgNum, requested) is { } error ? (null, ChangeResult.Invalid(error))
        : pool.Flags.HasFlag(PoolFlags.NoPgChange)
            ? (
                null,
                ChangeResult.Refused(
                    ErrorCode.PoolProtected,
                    $"cannot change pgp_num of pool '{pool.Name}': its nopgchange flag is set"
                )
            )
        : requested < pool.PgpNum
            ? (
                null,
                ChangeResult.Refused(
                    ErrorCode.InvalidArgument,
                    $"cannot decrease pgp_num below its current value of {pool.PgpNum}"
                )
            )
        : (pool with { PgpNum = requested }, null);

    private static (Pool?, ChangeResult?) SetCrushRule(Draft draft, Pool pool, PoolSet command)
    {
        CrushRule? crushRule = draft.Map.Crush.FindRule(command.Value);
        return crushRule is null
                ? (
                    null,
                    ChangeResult.NotFound(ErrorCode.CrushRuleNotFound, $"CRUSH rule '{command.Value}' does not exist")
                )
            : pool.Type == PoolType.Erasure && ErasurePools.CheckRule(crushRule) is { } wrongRule ? (null, wrongRule)
            : !command.Force
            && PoolLimits.ValidatePlacement(draft, pool.Name, pool.Size, pool.PgNum, crushRule, pool.Id) is { } tooLarge
                ? (null, ChangeResult.Refused(ErrorCode.PlacementImpossible, tooLarge))
            : (pool with { CrushRule = crushRule.Id }, null);
    }

    /// <summary>Sets an option that does not need to be validated against the cluster.</summary>
    private static (Pool?, ChangeResult?) SetOption(Pool pool, PoolSet command, PoolOption poolOption)
    {
        if (poolOption.Unit == PoolOptionUnit.Flag)
        {
            return command.Value switch
            {
                "true" or "1" or "yes" => (poolOption.SetValue(pool, 1), null),
                "false" or "0" or "no" => (poolOption.SetValue(pool, 0), null),
                _ => CreateValueError(command, "true or false"),
            };
        }

        return ulong.TryParse(command.Value, NumberStyles.None, CultureInfo.InvariantCulture, out ulong value)
            ? (poolOption.SetValue(pool, value), null)
            : CreateValueError(
                command,
                poolOption.Unit == PoolOptionUnit.Seconds
                    ? "a number of seconds"
                    : "a non-negative integer (0 means no limit)"
            );
    }

    /// <summary>Stores an option that this release does not know, for other software to use.</summary>
    private static (Pool?, ChangeResult?) SetCustomOption(Pool pool, PoolSet command) =>
        command.Variable.Length is 0 or > MaxOptionLength || command.Value.Length > MaxOptionLength
            ? (null, ChangeResult.Invalid($"option names and values must not exceed {MaxOptionLength} characters"))
            : (
                pool with
                {
                    Options =
                        command.Value.Length == 0
                            ? pool.Options.Remove(command.Variable)
                            : pool.Options.SetItem(command.Variable, command.Value),
                },
                null
            );

    private static (Pool?, ChangeResult?) CreateValueError(PoolSet command, string expected) =>
        (null, ChangeResult.Invalid($"invalid value '{command.Value}' for {command.Variable}: expected {expected}"));

    private static bool TryParseNumber(string text, out uint value) =>
        uint.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out value) && value <= int.MaxValue;
}
