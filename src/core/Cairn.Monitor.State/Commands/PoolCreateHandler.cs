using System.IO.Hashing;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Redundancy;
using Google.Protobuf;

namespace Cairn.Monitor.State.Commands;

/// <summary>Creates a new pool, if the cluster can accommodate it.</summary>
internal static class PoolCreateHandler
{
    private const int MaxNameLength = 128;
    private const int NoRule = -1;

    public static ChangeResult Create(Draft draft, PoolCreate command, ByteString commandId)
    {
        if (!IsValidName(command.Name))
        {
            return ChangeResult.Invalid(
                ErrorCode.InvalidName,
                $"invalid pool name '{command.Name}': use 1 to {MaxNameLength} letters, digits, '.', '_' or '-'; "
                    + "the name must not start with '-', and must not be '.' or '..'"
            );
        }

        if (draft.Map.FindPool(command.Name) is not null)
        {
            return ChangeResult.Exists(ErrorCode.PoolExists, $"pool '{command.Name}' already exists");
        }

        if (command.CrushRule.Length > 0 && command.FailureDomain.Length > 0)
        {
            return ChangeResult.Invalid("specify either a CRUSH rule or a failure domain");
        }

        return command.Kind switch
        {
            PoolKind.Replicated => CreateReplicated(draft, command, commandId),
            PoolKind.Erasure => CreateErasure(draft, command, commandId),
            _ => ChangeResult.Invalid(ErrorCode.NotSupported, $"unknown pool type {command.Kind}"),
        };
    }

    /// <remarks>A pool name becomes a path component, for example in the links to attached volumes.</remarks>
    public static bool IsValidName(string name)
    {
        if (name.Length is 0 or > MaxNameLength)
        {
            return false;
        }

        if (name[0] == '-' || name is "." or "..")
        {
            return false;
        }

        return name.All(static c => char.IsAsciiLetterOrDigit(c) || c is '.' or '_' or '-');
    }

    /// <summary>Finds a rule by name. An empty name selects the first rule for replicated pools.</summary>
    public static CrushRule? FindRule(OsdMap map, string name) =>
        name.Length == 0
            ? map.Crush.Rules.Values.FirstOrDefault(r => r.Type == CrushRuleType.Replicated)
            : map.Crush.FindRule(name);

    private static ChangeResult CreateReplicated(Draft draft, PoolCreate command, ByteString commandId)
    {
        Pool pool = BuildPool(draft, command, PoolLimits.GetDefaultMinSize(command.Size));
        pool = PoolOptions.DesiredSize.SetValue(pool, command.DesiredSize);

        CrushRule? rule = FindRule(draft.Map, command.CrushRule);
        if (rule is null || command.FailureDomain.Length == 0)
        {
            return AddPool(draft, draft.Map, pool, rule, command, commandId);
        }

        SimpleRule? defaultRule = SimpleRule.Parse(draft.Map.Crush, rule);
        if (defaultRule is null)
        {
            return ChangeResult.Invalid(
                $"cannot change the failure domain of the default CRUSH rule '{rule.Name}', which has custom steps; "
                    + "create a rule, and specify that instead"
            );
        }

        SimpleRule wanted = defaultRule with { FailureDomain = command.FailureDomain };
        OsdMap map = draft.Map with { Crush = wanted.AddIfMissing(draft.Map.Crush) };
        return AddPool(draft, map, pool, wanted.Find(map.Crush), command, commandId);
    }

    /// <summary>
    /// Creates an erasure-coded pool. If the command names no CRUSH rule, a suitable one is added if necessary.
    /// </summary>
    private static ChangeResult CreateErasure(Draft draft, PoolCreate command, ByteString commandId)
    {
        ChangeResult? refusal = ErasurePools.CheckProfile(command);
        if (refusal is not null)
        {
            return refusal;
        }

        // A new rule is added only to this local map, which AddPool stores in the draft if it accepts the pool.
        OsdMap map = draft.Map;
        if (command.CrushRule.Length == 0)
        {
            map = map with { Crush = ErasurePools.EnsureRule(draft, command) };
        }

        // The size counts data and parity shards. By default, writes need one shard more than the data shards, unless
        // the pool has only one parity shard.
        int dataShards = (int)command.DataShards;
        int defaultMinSize = Math.Min(dataShards + 1, command.Size - 1);
        Pool pool = BuildPool(draft, command, defaultMinSize) with
        {
            Type = PoolType.Erasure,
            DataShards = dataShards,
            StripeUnitBytes = ErasurePools.GetUnitBytes(command),
        };
        CrushRule? rule = FindRule(map, ErasurePools.GetRuleName(command));
        return AddPool(draft, map, pool, rule, command, commandId);
    }

    /// <summary>Builds a replicated pool from the command's settings, without a rule and without validation.</summary>
    private static Pool BuildPool(Draft draft, PoolCreate command, int defaultMinSize) =>
        new()
        {
            Id = draft.Map.MaxPoolId + 1,
            Name = command.Name,
            Type = PoolType.Replicated,
            Size = command.Size,
            MinSize = command.MinSize == 0 ? defaultMinSize : command.MinSize,
            PgNum = command.PgNum,
            PgpNum = command.PgpNum == 0 ? command.PgNum : command.PgpNum,
            CrushRule = NoRule,
            CreatedIn = draft.NextEpoch,
            LastChange = draft.NextEpoch,
        };

    /// <summary>
    /// Validates the pool, assigns its rule, and adds it to <paramref name="map"/>. That map may have a new rule for
    /// the pool, so it replaces the draft's map only if the pool is accepted.
    /// </summary>
    /// <param name="rule">Null if the rule does not exist.</param>
    private static ChangeResult AddPool(
        Draft draft,
        OsdMap map,
        Pool pool,
        CrushRule? rule,
        PoolCreate command,
        ByteString commandId
    )
    {
        string? error = PoolLimits.ValidateSize(pool.Size, pool.MinSize, pool.DataShards);
        error ??= PoolLimits.ValidatePgCounts(pool.PgNum, pool.PgpNum);
        if (error is not null)
        {
            return ChangeResult.Invalid(error);
        }

        if (rule is null)
        {
            return CreateRuleNotFoundError(command.CrushRule);
        }

        ChangeResult? refusal = CheckRuleSuitsPool(draft, map, pool, rule, command);
        if (refusal is not null)
        {
            return refusal;
        }

        pool = pool with { CrushRule = rule.Id };
        if (command.Autoscale)
        {
            pool = PoolOptions.WithAutoscale(pool, isOn: true);
        }

        draft.Map = map with { MaxPoolId = pool.Id, Pools = map.Pools.SetItem(pool.Id, pool) };
        AssignIdentity(draft, pool.Id, commandId);
        Volumes.CatalogLoader.OnPoolCreated(draft, pool.Id);
        return ChangeResult.Ok($"created pool '{pool.Name}'{DescribeLimits(map, pool, command)}") with
        {
            Pool = pool.Id,
        };
    }

    /// <summary>
    /// Returns the end of the reply for a pool that has less redundancy than users expect; otherwise an empty string.
    /// </summary>
    private static string DescribeLimits(OsdMap map, Pool pool, PoolCreate command)
    {
        bool isNarrowed = command.DesiredSize > 0 || command.FailureDomain == RedundancyPolicy.OsdDomain;
        SimpleRule? rule = SimpleRule.Parse(map.Crush, map.Crush.Rules[pool.CrushRule]);
        if (!isNarrowed || rule is null)
        {
            return "";
        }

        if (pool.Size == 1)
        {
            return " with 1 replica; the loss of a disk loses data";
        }

        string layout = $" with {new PoolPlacement(rule, pool.Size).Describe()}";
        return rule.FailureDomain == RedundancyPolicy.OsdDomain
            ? $"{layout}; it survives the loss of a disk, but not of a host"
            : $"{layout}, because the cluster has only {pool.Size} hosts";
    }

    /// <summary>Gives a new pool its entry in <see cref="OsdMap.PoolIdentities"/>.</summary>
    /// <param name="commandId">
    /// The ID of the command that creates the pool. It is random, and the same on every monitor.
    /// </param>
    private static void AssignIdentity(Draft draft, long pool, ByteString commandId)
    {
        // The identity 0 is reserved for a pool that has none.
        ulong identity = Math.Max(XxHash3.HashToUInt64(commandId.Span), 1);
        draft.Map = draft.Map with { PoolIdentities = draft.Map.PoolIdentities.SetItem(pool, identity) };
    }

    /// <summary>
    /// Refuses a rule of the wrong type and, unless the command is forced, a pool that the OSDs cannot accommodate.
    /// </summary>
    private static ChangeResult? CheckRuleSuitsPool(
        Draft draft,
        OsdMap map,
        Pool pool,
        CrushRule rule,
        PoolCreate command
    )
    {
        ChangeResult? wrongRuleType = pool.Type == PoolType.Erasure ? ErasurePools.CheckRule(rule) : null;
        if (wrongRuleType is not null)
        {
            return wrongRuleType;
        }

        return command.Force ? null : PoolLimits.CheckNewPool(draft, map, pool, rule);
    }

    private static ChangeResult CreateRuleNotFoundError(string name)
    {
        string message =
            name.Length == 0 ? "the CRUSH map has no rule for replicated pools" : $"CRUSH rule '{name}' does not exist";
        return ChangeResult.NotFound(ErrorCode.CrushRuleNotFound, message);
    }
}
