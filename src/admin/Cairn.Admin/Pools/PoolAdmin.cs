using System.Text.Json.Serialization;
using Cairn.Admin.Connection;
using Cairn.Admin.S3;
using Cairn.Client;
using Cairn.Common;
using Cairn.Hosting;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Messaging;
using Cairn.Messaging.Wire;

namespace Cairn.Admin.Pools;

/// <summary>Manages pools.</summary>
public sealed class PoolAdmin
{
    private static readonly TimeSpan ListTimeout = TimeSpan.FromSeconds(20);

    private readonly MonitorConnection _monitors;

    internal PoolAdmin(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>The names of the settings that <c>SetAsync</c> accepts.</summary>
    public static IReadOnlyList<string> SettingNames { get; } = [.. PoolOptions.All.Select(static o => o.Name)];

    /// <summary>Creates a pool.</summary>
    /// <param name="force">Whether to proceed even if there are too few OSDs to place all replicas.</param>
    public Task<CommandOutcome> CreateAsync(
        string name,
        PoolLayout? layout = null,
        bool force = false,
        CancellationToken cancellationToken = default
    ) => _monitors.ApplyAsync(GetCreateCommand(name, layout, force), cancellationToken);

    /// <summary>Validates a layout, and builds the command that creates a replicated or erasure-coded pool.</summary>
    /// <param name="layout">The layout, or null for a replicated pool with the cluster's defaults.</param>
    internal static Command GetCreateCommand(string name, PoolLayout? layout, bool force)
    {
        layout ??= new PoolLayout();
        if (layout.PgNum is 0 || layout.Size is <= 0 || layout.MinSize is <= 0)
        {
            throw new AdminException(
                ErrorCode.InvalidArgument,
                "the size, the minimum size and the PG count of a pool must be at least 1"
            );
        }

        // In the command, 0 and the empty string select the cluster's default.
        PoolCreate create = new()
        {
            Name = name,
            PgNum = layout.PgNum ?? 0,
            Size = layout.Size ?? 0,
            MinSize = layout.MinSize ?? 0,
            CrushRule = layout.CrushRule ?? "",
            FailureDomain = layout.FailureDomain ?? "",
            Force = force,
        };

        if (layout.Erasure is not null)
        {
            ThrowIfSizeIsSpecified(layout);
            SetErasureProfile(create, layout.Erasure);
        }

        return new() { PoolCreate = create };
    }

    private static void ThrowIfSizeIsSpecified(PoolLayout erasureLayout)
    {
        if (erasureLayout.Size is not null)
        {
            throw new AdminException(
                ErrorCode.InvalidArgument,
                "the size of an erasure-coded pool follows from its profile"
            );
        }
    }

    private static void SetErasureProfile(PoolCreate create, ErasureProfile erasure)
    {
        create.Size = erasure.DataShards + erasure.ParityShards;
        create.Kind = PoolKind.Erasure;
        create.DataShards = (uint)erasure.DataShards;
        create.StripeUnitBytes = (uint)(erasure.UnitBytes ?? 0);
    }

    /// <summary>Lists the pools by ID.</summary>
    public Task<IReadOnlyList<PoolInfo>> ListAsync(CancellationToken cancellationToken = default) =>
        _monitors.ReadMapAsync<IReadOnlyList<PoolInfo>>(
            static map => [.. map.Pools.Values.Select(p => PoolInfo.From(p, map))],
            cancellationToken
        );

    /// <summary>
    /// Asks the monitors to remove a pool and all its objects. They refuse unless the pool is known to be empty, or the
    /// caller accepts the loss of its data with <paramref name="confirm"/> or <paramref name="force"/>.
    /// </summary>
    /// <param name="pool">A name, or a <see cref="PoolInfo.Reference"/>.</param>
    /// <param name="confirmName">
    /// The name typed a second time, as a guard against mistakes. It must always match.
    /// </param>
    /// <param name="confirm">Allows the removal of a pool that is not empty.</param>
    /// <param name="force">Allows what <paramref name="confirm"/> does, and also the removal of volumes in use.</param>
    public async Task<CommandOutcome> RemoveAsync(
        ResourceReference pool,
        string confirmName,
        bool confirm = false,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        PoolRemove remove = new()
        {
            Name = pool.Name,
            ConfirmName = confirmName,
            Confirm = confirm,
            Force = force,
        };

        // Either flag makes the monitors skip their check for emptiness. Without one, this client must list the pool to
        // show that it is empty, because the monitors' statistics may be out of date.
        Command command = new() { PoolRemove = remove };
        command.Expect(ResourceKind.Pool, pool);
        bool isConfirmed = confirm || force;
        string? s3Loss = isConfirmed ? null : await DescribeS3LossAsync(pool.Name, cancellationToken);

        // Buckets depend on their data pool even while it is empty.
        if (!isConfirmed && s3Loss is null)
        {
            ResourceReference? emptyPool = await FindIfEmptyAsync(pool.Name, cancellationToken);
            if (emptyPool is not null)
            {
                // The identity protects another pool that may have taken the name since the listing.
                remove.ListedEmpty = true;
                command.Expect(ResourceKind.Pool, emptyPool.Value);
            }
        }

        CommandResult result;
        try
        {
            result = await _monitors.ExecuteCommandAsync(command, cancellationToken);
        }
        catch (AdminException e) when (e.Reason == ErrorCode.ConfirmationRequired && s3Loss is not null)
        {
            throw new AdminException(e.Reason, $"this would destroy {s3Loss}: {e.Message}", e);
        }

        await Task.Delay(VolumeReply.GetLeaseWait(result.Volume), _monitors.Time, cancellationToken);
        return CommandOutcome.From(result);
    }

    /// <summary>Says which S3 buckets the removal of a pool would destroy, and how many have object lock.</summary>
    /// <returns>A phrase such as "the data of 3 S3 bucket(s), ...", or null if no bucket uses the pool.</returns>
    public Task<string?> DescribeS3LossAsync(string pool, CancellationToken cancellationToken = default) =>
        S3PoolUse.DescribeLossAsync(_monitors, pool, cancellationToken);

    /// <summary>
    /// Gives pools the best failure domain and number of replicas that the cluster now allows. The data moves in the
    /// background, and a pool that cannot be widened is left as it is.
    /// </summary>
    /// <param name="force">Whether to proceed even if the data may not fit.</param>
    public Task<CommandOutcome> WidenAsync(
        IEnumerable<string> pools,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        PoolWiden widen = new() { Pools = { pools }, Force = force };
        return _monitors.ApplyAsync(new Command { PoolWiden = widen }, cancellationToken);
    }

    /// <summary>Renames a pool.</summary>
    /// <param name="confirm">
    /// Whether to proceed even if clients lose access to volumes that they have open, or the S3 gateways to buckets.
    /// </param>
    public async Task<CommandOutcome> RenameAsync(
        string name,
        string newName,
        bool confirm = false,
        CancellationToken cancellationToken = default
    )
    {
        if (!confirm)
        {
            S3PoolUse.RequireUsableAfterRename(await _monitors.GetMapAsync(cancellationToken), name, newName);
        }

        PoolRename change = new()
        {
            Name = name,
            NewName = newName,
            Confirm = confirm,
        };
        return await _monitors.ApplyAsync(new() { PoolRename = change }, cancellationToken);
    }

    /// <summary>Changes a pool setting.</summary>
    /// <param name="pool">A name, or a <see cref="PoolInfo.Reference"/>.</param>
    /// <param name="value">The new value. Sizes and durations can have units, such as 10GiB or 12h.</param>
    /// <param name="force">Whether to allow a size of 1, or a value that the OSDs cannot currently satisfy.</param>
    public Task<CommandOutcome> SetAsync(
        ResourceReference pool,
        string setting,
        string value,
        bool force = false,
        CancellationToken cancellationToken = default
    ) => _monitors.ApplyAsync(GetSetCommand(pool, setting, value, force), cancellationToken);

    /// <summary>
    /// Builds the command that changes a setting. A size or a duration is converted to bytes or seconds.
    /// </summary>
    internal static Command GetSetCommand(ResourceReference pool, string setting, string value, bool force)
    {
        long? number = PoolOptions.Find(setting)?.Unit switch
        {
            PoolOptionUnit.Bytes => QuantityParser.ParseBytes(value),
            PoolOptionUnit.Seconds => (long?)QuantityParser.ParseDuration(value)?.TotalSeconds,
            _ => null,
        };
        PoolSet change = new()
        {
            Pool = pool.Name,
            Variable = setting,
            Value = number is null ? value : $"{number}",
            Force = force,
        };
        Command command = new() { PoolSet = change };
        command.Expect(ResourceKind.Pool, pool);
        return command;
    }

    /// <summary>Gets a pool's settings by name.</summary>
    /// <param name="setting">The only setting to get, or null for all.</param>
    public async Task<IReadOnlyDictionary<string, string>> GetSettingsAsync(
        string pool,
        string? setting = null,
        CancellationToken cancellationToken = default
    )
    {
        OsdMap map = await _monitors.GetMapAsync(cancellationToken);
        Dictionary<string, string> all = PoolOptions.GetAll(map.RequirePool(pool), map).ToDictionary();
        if (setting is null)
        {
            return all;
        }

        if (!all.TryGetValue(setting, out string? value))
        {
            throw new AdminException(
                ErrorCode.OptionUnknown,
                $"unknown pool setting '{setting}': expected one of {string.Join(", ", all.Keys)}"
            );
        }

        return new Dictionary<string, string> { [setting] = value };
    }

    /// <summary>Gets the PG autoscaler's plan for each pool.</summary>
    public async Task<IReadOnlyList<AutoscalePlan>> GetAutoscalePlansAsync(
        CancellationToken cancellationToken = default
    )
    {
        AutoscaleStatusReply reply = await _monitors.CallAsync(
            static (m, call) => m.AutoscaleStatusAsync(new(), call),
            cancellationToken
        );
        IEnumerable<AutoscalePlan> plans = reply.Pools.Select(static pool => new AutoscalePlan(
            pool.Name,
            pool.Enabled,
            pool.Bytes,
            pool.PgNum,
            pool.TargetPgNum,
            pool.Reason,
            pool.NextPgNum,
            pool.WaitReason
        ));
        return [.. plans];
    }

    /// <summary>Lists a pool to check that it is empty. The directory of a volume catalog does not count.</summary>
    /// <returns>The pool that was listed, or null if it has an object or cannot be listed.</returns>
    private async Task<ResourceReference?> FindIfEmptyAsync(string name, CancellationToken cancellationToken)
    {
        using TimeoutSource limit = new(ListTimeout, _monitors.Time, cancellationToken);
        try
        {
            CairnClient client = await _monitors.GetClientAsync(limit.Token);
            PoolContext pool = await client.OpenPoolAsync(name, limit.Token);
            OsdMap map = client.Map;
            Pool? mapEntry = map.FindPool(name);
            if (mapEntry is null || mapEntry.Id != pool.PoolId)
            {
                return null;
            }

            bool hasCatalog = mapEntry.Flags.HasFlag(PoolFlags.VolumeCatalog);
            await foreach (ListedObject entry in pool.ListAllObjectsAsync(limit.Token))
            {
                bool isCatalogDirectory = hasCatalog && entry is { Namespace: "", Name: VolumeDirectory.ObjectName };
                if (!isCatalogDirectory)
                {
                    return null;
                }
            }

            return ResourceIdentity.Resolve(map, ResourceKind.Pool, name);
        }
        catch (Exception e) when (e is CairnException or AdminException or OperationCanceledException)
        {
            cancellationToken.ThrowIfCancellationRequested();
            return null;
        }
    }

    /// <summary>Opens a pool of a service, and creates it with the default layout if necessary.</summary>
    internal async Task<PoolContext> OpenOrCreateAsync(string pool, CancellationToken token)
    {
        try
        {
            await CreateAsync(pool, cancellationToken: token);
        }
        catch (AdminException e) when (e.Reason == ErrorCode.PoolExists)
        {
            // The administrator or an earlier attempt has created it.
        }

        CairnClient client = await _monitors.GetClientAsync(token);
        return await client.OpenPoolAsync(pool, token);
    }
}

/// <summary>How a new pool stores its objects. A null value selects the cluster's default.</summary>
/// <param name="PgNum">A fixed number of PGs. If null, the autoscaler adds PGs as the pool grows.</param>
/// <param name="Size">The number of replicas.</param>
/// <param name="MinSize">The number of replicas that a PG needs to serve I/O.</param>
public sealed record PoolLayout(uint? PgNum = null, int? Size = null, int? MinSize = null, string? CrushRule = null)
{
    /// <summary>Null for a replicated pool.</summary>
    public ErasureProfile? Erasure { get; init; }

    /// <summary>
    /// The type of CRUSH bucket that holds at most one replica or shard of an object, instead of a rule. The default is
    /// "host", or "osd" if the cluster has a single host.
    /// </summary>
    public string? FailureDomain { get; init; }
}

/// <summary>How an erasure-coded pool stores objects. It cannot be changed later.</summary>
/// <param name="DataShards">k, from 2 to 16.</param>
/// <param name="ParityShards">m, from 1 to 8: how many shards can be lost.</param>
/// <param name="UnitBytes">The stripe unit, a power of two from 4 KiB to 1 MiB. The default is 16 KiB.</param>
public sealed record ErasureProfile(int DataShards, int ParityShards, int? UnitBytes = null)
{
    /// <summary>Parses a profile such as "4+2".</summary>
    /// <exception cref="AdminException">The text has another form.</exception>
    public static ErasureProfile Parse(string text)
    {
        string[] parts = text.Split('+');
        if (
            parts.Length == 2
            && byte.TryParse(parts[0], out byte dataShards)
            && byte.TryParse(parts[1], out byte parityShards)
        )
        {
            return new ErasureProfile(dataShards, parityShards);
        }

        throw new AdminException(
            ErrorCode.Usage,
            $"invalid profile '{text}': expected the numbers of data and parity shards, such as 4+2"
        );
    }
}

/// <summary>A pool. A quota of 0 means no limit.</summary>
/// <param name="CreatedIn">The map epoch in which it was created.</param>
public sealed record PoolInfo(
    long Id,
    string Name,
    string Type,
    int Size,
    int MinSize,
    uint PgNum,
    uint PgpNum,
    string CrushRule,
    string Flags,
    ulong QuotaMaxBytes,
    ulong QuotaMaxObjects,
    uint CreatedIn,
    IReadOnlyDictionary<string, string> Options
)
{
    /// <summary>k for an erasure-coded pool, and otherwise 0.</summary>
    public int DataShards { get; init; }

    /// <summary>The stripe unit of an erasure-coded pool, and otherwise 0.</summary>
    public int StripeUnitBytes { get; init; }

    /// <summary>Refers to this pool, and never to a later one with its name.</summary>
    [JsonIgnore]
    public ResourceReference Reference { get; private init; }

    internal static PoolInfo From(Pool pool, OsdMap map)
    {
        string rule = map.Crush.Rules.GetValueOrDefault(pool.CrushRule)?.Name ?? $"{pool.CrushRule}";
        return new PoolInfo(
            pool.Id,
            pool.Name,
            $"{pool.Type}".ToLowerInvariant(),
            pool.Size,
            pool.MinSize,
            pool.PgNum,
            pool.PgpNum,
            rule,
            FormatFlags(pool.Flags),
            pool.QuotaMaxBytes,
            pool.QuotaMaxObjects,
            pool.CreatedIn.Value,
            pool.Options
        )
        {
            DataShards = pool.DataShards,
            StripeUnitBytes = pool.StripeUnitBytes,
            Reference = ResourceIdentity.Resolve(map, ResourceKind.Pool, pool.Name),
        };
    }

    private static string FormatFlags(PoolFlags flags)
    {
        IEnumerable<PoolFlags> set = Enum.GetValues<PoolFlags>().Where(f => f != PoolFlags.None && flags.HasFlag(f));
        return string.Join(',', set).ToLowerInvariant();
    }
}

/// <summary>What the PG autoscaler plans for a pool.</summary>
/// <param name="Goal">The PG count that the pool should reach.</param>
/// <param name="Next">The PG count after the next step.</param>
/// <param name="BlockedBy">The reason why that step is deferred. Empty if it is not, or if no step is needed.</param>
public sealed record AutoscalePlan(
    string Pool,
    [property: JsonIgnore] bool IsEnabled,
    ulong Bytes,
    uint PgNum,
    uint Goal,
    string Reason,
    uint Next,
    string BlockedBy
)
{
    /// <summary>The pool's pg_autoscale_mode setting.</summary>
    public string Mode => IsEnabled ? "on" : "off";
}
