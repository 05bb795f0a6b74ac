using Cairn.Crush;
using Cairn.Crush.Text;
using Cairn.Maps.Commands;
using CrushLocation = Cairn.Crush.CrushLocation;

namespace Cairn.Admin.Crush;

/// <summary>
/// Edits the cluster's CRUSH map. An item is "osd.3" or a bucket's name, and weights are by convention capacities in
/// TiB. Without <c>force</c>, the monitors refuse an edit after which CRUSH could no longer map the PGs of a pool.
/// </summary>
public sealed class CrushAdmin
{
    private readonly MonitorConnection _monitors;

    internal CrushAdmin(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>Gets the CRUSH map.</summary>
    public Task<CrushMap> GetMapAsync(CancellationToken cancellationToken = default) =>
        _monitors.ReadMapAsync(static map => map.Crush, cancellationToken);

    /// <summary>Replaces the CRUSH map.</summary>
    public Task<CommandOutcome> SetMapAsync(
        CrushMap map,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        CrushSetMap change = new() { Text = CrushText.Write(map), Force = force };
        return _monitors.ApplyAsync(new() { CrushSetMap = change }, cancellationToken);
    }

    /// <summary>
    /// Adds an OSD to the hierarchy, or updates its weight and location. Missing buckets are created.
    /// </summary>
    /// <param name="deviceClass">Empty leaves the class unchanged.</param>
    public Task<CommandOutcome> AddOsdAsync(
        int osd,
        double weight,
        IEnumerable<CrushLocation> location,
        string deviceClass = "",
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        CrushAdd change = new()
        {
            Osd = osd,
            Weight = weight,
            Location = { ToWire(location) },
            DeviceClass = deviceClass,
            Force = force,
        };
        return _monitors.ApplyAsync(new() { CrushAdd = change }, cancellationToken);
    }

    /// <summary>Adds an OSD to the hierarchy, or moves it without changing its weight.</summary>
    public Task<CommandOutcome> AddOrMoveOsdAsync(
        int osd,
        double weight,
        IEnumerable<CrushLocation> location,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        CrushCreateOrMove change = new()
        {
            Osd = osd,
            Weight = weight,
            Location = { ToWire(location) },
            Force = force,
        };
        return _monitors.ApplyAsync(new() { CrushCreateOrMove = change }, cancellationToken);
    }

    /// <summary>Moves an item, with everything below it.</summary>
    public Task<CommandOutcome> MoveAsync(
        string item,
        IEnumerable<CrushLocation> location,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        CrushMove change = new()
        {
            Item = item,
            Location = { ToWire(location) },
            Force = force,
        };
        return _monitors.ApplyAsync(new() { CrushMove = change }, cancellationToken);
    }

    /// <summary>Links a bucket under an additional parent.</summary>
    public Task<CommandOutcome> LinkAsync(
        string item,
        IEnumerable<CrushLocation> location,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        CrushLink change = new()
        {
            Item = item,
            Location = { ToWire(location) },
            Force = force,
        };
        return _monitors.ApplyAsync(new() { CrushLink = change }, cancellationToken);
    }

    /// <summary>Removes an OSD or an empty bucket from the hierarchy.</summary>
    /// <param name="parent">The only parent to remove it from, or empty for all.</param>
    public Task<CommandOutcome> RemoveAsync(
        string item,
        string parent = "",
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        CrushRemove change = new()
        {
            Item = item,
            Ancestor = parent,
            Force = force,
        };
        return _monitors.ApplyAsync(new() { CrushRemove = change }, cancellationToken);
    }

    /// <summary>Creates a bucket. Without a location, it becomes a root.</summary>
    public Task<CommandOutcome> AddBucketAsync(
        string name,
        string type,
        IEnumerable<CrushLocation> location,
        CancellationToken cancellationToken = default
    )
    {
        CrushAddBucket change = new()
        {
            Name = name,
            Type = type,
            Location = { ToWire(location) },
        };
        return _monitors.ApplyAsync(new() { CrushAddBucket = change }, cancellationToken);
    }

    /// <summary>Renames a bucket.</summary>
    public Task<CommandOutcome> RenameBucketAsync(
        string bucket,
        string newName,
        CancellationToken cancellationToken = default
    )
    {
        CrushRenameBucket change = new() { Bucket = bucket, NewName = newName };
        return _monitors.ApplyAsync(new() { CrushRenameBucket = change }, cancellationToken);
    }

    /// <summary>Swaps the contents and names of two buckets.</summary>
    public Task<CommandOutcome> SwapBucketsAsync(
        string source,
        string target,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        CrushSwapBuckets change = new()
        {
            Source = source,
            Target = target,
            Force = force,
        };
        return _monitors.ApplyAsync(new() { CrushSwapBuckets = change }, cancellationToken);
    }

    /// <summary>Sets the weight of an item, and updates its ancestors.</summary>
    public Task<CommandOutcome> ReweightAsync(
        string item,
        double weight,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        CrushReweight change = new()
        {
            Item = item,
            Weight = weight,
            Force = force,
        };
        return _monitors.ApplyAsync(new() { CrushReweight = change }, cancellationToken);
    }

    /// <summary>Sets the weight of every OSD below a bucket.</summary>
    public Task<CommandOutcome> ReweightSubtreeAsync(
        string bucket,
        double weight,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        CrushReweightSubtree change = new()
        {
            Bucket = bucket,
            Weight = weight,
            Force = force,
        };
        return _monitors.ApplyAsync(new() { CrushReweightSubtree = change }, cancellationToken);
    }

    /// <summary>Recalculates the weight of every bucket as the sum of its items' weights.</summary>
    public Task<CommandOutcome> ReweightAllAsync(bool force = false, CancellationToken cancellationToken = default) =>
        _monitors.ApplyAsync(new() { CrushReweightAll = new() { Force = force } }, cancellationToken);

    /// <summary>Sets the device class of OSDs that have none.</summary>
    public Task<CommandOutcome> SetDeviceClassAsync(
        string deviceClass,
        IEnumerable<int> osds,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        CrushSetDeviceClass change = new()
        {
            DeviceClass = deviceClass,
            Osds = { osds },
            Force = force,
        };
        return _monitors.ApplyAsync(new() { CrushSetDeviceClass = change }, cancellationToken);
    }

    /// <summary>Removes the device class from OSDs.</summary>
    public Task<CommandOutcome> RemoveDeviceClassAsync(
        IEnumerable<int> osds,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        CrushRemoveDeviceClass change = new() { Osds = { osds }, Force = force };
        return _monitors.ApplyAsync(new() { CrushRemoveDeviceClass = change }, cancellationToken);
    }

    /// <summary>Renames a device class, and updates the OSDs and rules that use it.</summary>
    public Task<CommandOutcome> RenameDeviceClassAsync(
        string deviceClass,
        string newName,
        CancellationToken cancellationToken = default
    )
    {
        CrushRenameClass change = new() { DeviceClass = deviceClass, NewName = newName };
        return _monitors.ApplyAsync(new() { CrushRenameClass = change }, cancellationToken);
    }

    /// <summary>Creates a rule that places each replica in a different bucket of the failure domain's type.</summary>
    /// <param name="deviceClass">The only class to use, or empty for any.</param>
    /// <param name="isErasure">Whether the rule is of the erasure type (indep mode).</param>
    public Task<CommandOutcome> CreateRuleAsync(
        string name,
        string root,
        string failureDomain,
        string deviceClass = "",
        bool isErasure = false,
        CancellationToken cancellationToken = default
    )
    {
        CrushRuleCreate rule = new()
        {
            Name = name,
            Root = root,
            FailureDomain = failureDomain,
            DeviceClass = deviceClass,
            Kind = isErasure ? PoolKind.Erasure : PoolKind.Replicated,
        };
        return _monitors.ApplyAsync(new() { CrushRuleCreate = rule }, cancellationToken);
    }

    /// <summary>Removes a rule that no pool uses.</summary>
    public Task<CommandOutcome> RemoveRuleAsync(string name, CancellationToken cancellationToken = default) =>
        _monitors.ApplyAsync(new() { CrushRuleRemove = new() { Name = name } }, cancellationToken);

    /// <summary>Renames a rule.</summary>
    public Task<CommandOutcome> RenameRuleAsync(
        string name,
        string newName,
        CancellationToken cancellationToken = default
    )
    {
        CrushRuleRename change = new() { Name = name, NewName = newName };
        return _monitors.ApplyAsync(new() { CrushRuleRename = change }, cancellationToken);
    }

    /// <summary>Sets all tunables to a profile, such as "optimal". This can move most of the data.</summary>
    public Task<CommandOutcome> SetTunablesAsync(
        string profile,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        CrushSetTunables change = new() { Profile = profile, Force = force };
        return _monitors.ApplyAsync(new() { CrushSetTunables = change }, cancellationToken);
    }

    /// <summary>Sets one tunable. This can move most of the data.</summary>
    public Task<CommandOutcome> SetTunableAsync(
        string name,
        int value,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        CrushSetTunables.Types.Tunable tunable = new() { Name = name, Value = value };
        CrushSetTunables change = new() { Tunables = { tunable }, Force = force };
        return _monitors.ApplyAsync(new() { CrushSetTunables = change }, cancellationToken);
    }

    /// <summary>Lists the weight sets, which override CRUSH weights.</summary>
    public Task<IReadOnlyList<WeightSetInfo>> ListWeightSetsAsync(CancellationToken cancellationToken = default) =>
        _monitors.ReadMapAsync<IReadOnlyList<WeightSetInfo>>(
            static map => [.. map.Crush.ChooseArgs.Select(set => WeightSetInfo.From(map, set.Key, set.Value))],
            cancellationToken
        );

    /// <summary>Creates a weight set, initialized from the CRUSH weights.</summary>
    /// <param name="pool">The pool, or empty for the compat set, which applies to all pools without their own.</param>
    /// <param name="isPositional">Whether each replica position has its own weights.</param>
    public Task<CommandOutcome> CreateWeightSetAsync(
        string pool,
        bool isPositional = false,
        CancellationToken cancellationToken = default
    )
    {
        CrushWeightSetCreate change = new() { Pool = pool, Positional = isPositional };
        return _monitors.ApplyAsync(new() { CrushWeightSetCreate = change }, cancellationToken);
    }

    /// <summary>Sets the weights of an item in a weight set, and updates its ancestors.</summary>
    /// <inheritdoc cref="CreateWeightSetAsync"/>
    public Task<CommandOutcome> ReweightInSetAsync(
        string pool,
        string item,
        IEnumerable<double> weights,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        CrushWeightSetReweight change = new()
        {
            Pool = pool,
            Item = item,
            Weights = { weights },
            Force = force,
        };
        return _monitors.ApplyAsync(new() { CrushWeightSetReweight = change }, cancellationToken);
    }

    /// <summary>Removes a weight set.</summary>
    /// <inheritdoc cref="CreateWeightSetAsync"/>
    public Task<CommandOutcome> RemoveWeightSetAsync(
        string pool,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        CrushWeightSetRemove change = new() { Pool = pool, Force = force };
        return _monitors.ApplyAsync(new() { CrushWeightSetRemove = change }, cancellationToken);
    }

    private static IEnumerable<Maps.Commands.CrushLocation> ToWire(IEnumerable<CrushLocation> location) =>
        location.Select(static l => new Maps.Commands.CrushLocation { Type = l.Type, Name = l.Name });
}
