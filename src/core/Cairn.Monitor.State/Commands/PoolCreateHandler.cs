using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Google.Protobuf;

namespace Cairn.Monitor.State.Commands;

/// <summary>Creates a new pool, if the cluster can accommodate it.</summary>
internal static class PoolCreateHandler
{
    private const int MaxNameLength = 128;

    public static ChangeResult Create(Draft draft, PoolCreate command, ByteString commandId)
    {
        OsdMap map = draft.Map;
        if (!IsValidName(command.Name))
        {
            return ChangeResult.Invalid(
                ErrorCode.InvalidName,
                $"invalid pool name '{command.Name}': use 1 to {MaxNameLength} letters, digits, '.', '_' or '-'; "
                    + "the name must not start with '-', and must not be '.' or '..'"
            );
        }

        if (map.FindPool(command.Name) is not null)
        {
            return ChangeResult.Exists(ErrorCode.PoolExists, $"pool '{command.Name}' already exists");
        }

        bool isErasure = command.Kind == PoolKind.Erasure;
        if (command.Kind != PoolKind.Replicated && !isErasure)
        {
            return ChangeResult.Invalid(ErrorCode.NotSupported, $"unknown pool type {command.Kind}");
        }

        return (isErasure ? ErasurePools.CheckProfile(command) : null) ?? AddPool(draft, command, commandId, isErasure);
    }

    /// <remarks>A pool name becomes a path component, for example in the links to attached volumes.</remarks>
    public static bool IsValidName(string name) =>
        name.Length is > 0 and <= MaxNameLength
        && name[0] != '-'
        && name is not ("." or "..")
        && name.All(static c => char.IsAsciiLetterOrDigit(c) || c is '.' or '_' or '-');

    public static CrushRule? FindRule(OsdMap map, string name) =>
        name.Length == 0
            ? map.Crush.Rules.Values.FirstOrDefault(r => r.Type == CrushRuleType.Replicated)
            : map.Crush.FindRule(name);

    private static ChangeResult AddPool(Draft draft, PoolCreate command, ByteString commandId, bool isErasure)
    {
        OsdMap map = draft.Map;
        int k = isErasure ? (int)command.DataShards : 0;
        map =
            isErasure && command.CrushRule.Length == 0
                ? map with
                {
                    Crush = ErasurePools.EnsureRule(draft, command),
                }
                : map;

        uint pgNum = command.PgNum;
        uint pgpNum = command.PgpNum == 0 ? pgNum : command.PgpNum;
        int minSize =
            command.MinSize != 0 ? command.MinSize
            : isErasure ? Math.Min(k + 1, command.Size - 1)
            : command.Size - (command.Size / 2);
        if (
            (PoolLimits.ValidateSize(command.Size, minSize, k) ?? PoolLimits.ValidatePgCounts(pgNum, pgpNum)) is
            { } error
        )
        {
            return ChangeResult.Invalid(error);
        }

        if (FindRule(map, isErasure ? ErasurePools.GetRuleName(command) : command.CrushRule) is not { } rule)
        {
            return ChangeResult.NotFound(
                ErrorCode.CrushRuleNotFound,
                command.CrushRule.Length == 0
                    ? "the CRUSH map has no rule for replicated pools"
                    : $"CRUSH rule '{command.CrushRule}' does not exist"
            );
        }

        if (isErasure && ErasurePools.CheckRule(rule) is { } wrongRule)
        {
            return wrongRule;
        }

        if (
            !command.Force
            && PoolLimits.ValidatePlacement(draft, command.Name, command.Size, pgNum, rule, map: map, dataShards: k)
                is { } tooLarge
        )
        {
            return ChangeResult.Refused(ErrorCode.PlacementImpossible, tooLarge);
        }

        long id = map.MaxPoolId + 1;
        Pool pool = new()
        {
            Id = id,
            Name = command.Name,
            Type = isErasure ? PoolType.Erasure : PoolType.Replicated,
            Size = command.Size,
            DataShards = k,
            StripeUnitBytes = isErasure ? ErasurePools.GetUnitBytes(command) : 0,
            MinSize = minSize,
            PgNum = pgNum,
            PgpNum = pgpNum,
            CrushRule = rule.Id,
            CreatedIn = draft.NextEpoch,
            LastChange = draft.NextEpoch,
        };
        if (command.Autoscale)
        {
            pool = PoolOptions.WithAutoscale(pool, isOn: true);
        }

        draft.Map = map with { MaxPoolId = id, Pools = map.Pools.SetItem(id, pool) };
        PoolIdentityHandler.Assign(draft, id, commandId);
        Volumes.CatalogLoader.OnPoolCreated(draft, id);
        return ChangeResult.Ok($"created pool '{pool.Name}'") with { Pool = id };
    }
}
