using System.Text.RegularExpressions;

namespace Cairn.Crush.Editing;

/// <summary>
/// Modifies a CRUSH map the way Ceph does, with the same ids, weights and validation. <see cref="ToMap"/> returns the
/// result.
/// </summary>
/// <remarks>
/// Each change propagates weights up to the root, including in the weight sets of <c>choose_args</c>. Shadow trees are
/// rebuilt and keep their ids. An operation that throws leaves the map unchanged. Source: Ceph documentation, "CRUSH
/// maps", "Add/move an OSD" and "Device classes".
/// </remarks>
public sealed partial class CrushEditor
{
    private readonly MutableCrushMap _draft;

    public CrushEditor(CrushMap map)
    {
        _draft = new MutableCrushMap(map);
        Rules = new RuleEditor(_draft);
        Classes = new DeviceClassEditor(_draft);
        WeightSets = new WeightSetEditor(_draft);
    }

    public RuleEditor Rules { get; }

    public DeviceClassEditor Classes { get; }

    public WeightSetEditor WeightSets { get; }

    public CrushTunables Tunables
    {
        get => _draft.Tunables;
        set => _draft.Tunables = value;
    }

    /// <summary>Returns the map with all changes so far.</summary>
    public CrushMap ToMap() => _draft.ToMap();

    /// <summary>
    /// Checks the name of a bucket, device, rule or class. It may contain letters, digits, <c>-</c>, <c>_</c> and
    /// <c>.</c>.
    /// </summary>
    public static bool IsValidName(string name) => NamePattern().IsMatch(name);

    [GeneratedRegex("^[A-Za-z0-9_.-]+$")]
    private static partial Regex NamePattern();

    /// <summary>Creates an empty bucket that has no parent yet.</summary>
    /// <returns>The bucket's id, which is the free one nearest to -1.</returns>
    /// <exception cref="CrushException">The name is already in use or invalid, or the type is unknown.</exception>
    public int AddBucket(string name, string type, BucketAlgorithm algorithm = BucketAlgorithm.Straw2)
    {
        RequireUnusedName(name);
        int typeId = _draft.GetTypeId(type);
        if (typeId == 0)
        {
            throw new CrushException(
                ErrorCode.InvalidArgument,
                $"cannot create bucket '{name}' with type '{type}': that type is reserved for devices"
            );
        }

        return CreateBucket(name, typeId, algorithm);
    }

    private int CreateBucket(string name, int type, BucketAlgorithm algorithm)
    {
        int id = FindFreeBucketId();
        var bucket = new CrushBucket
        {
            Id = id,
            Name = name,
            Type = type,
            Algorithm = algorithm,
        };

        _draft.AddOrUpdate(bucket);
        WeightSets.AddBucket(id);

        return id;
    }

    /// <summary>Renames a bucket or device. Its location and id do not change.</summary>
    public void Rename(string from, string to)
    {
        int id = _draft.GetItemId(from);
        RequireUnusedName(to);

        if (_draft.Tree.IsShadow(id))
        {
            throw new CrushException(
                ErrorCode.InvalidArgument,
                $"cannot rename '{from}': it is a shadow bucket, named after its original bucket and device class"
            );
        }

        if (id >= 0)
        {
            _draft.AddOrUpdate(_draft.Devices[id] with { Name = to });
            return;
        }

        _draft.AddOrUpdate(_draft.Buckets[id] with { Name = to });
        foreach ((ShadowKey key, int shadow) in _draft.Shadows)
        {
            if (key.Bucket == id)
            {
                _draft.AddOrUpdate(_draft.Buckets[shadow] with { Name = _draft.GetShadowName(to, key.Class) });
            }
        }
    }

    private int FindFreeBucketId()
    {
        int id = -1;
        while (_draft.Buckets.ContainsKey(id))
        {
            id--;
        }

        return id;
    }

    private static void RequireValidName(string name)
    {
        if (!IsValidName(name))
        {
            throw new CrushException(
                ErrorCode.InvalidName,
                $"invalid name '{name}': use only letters, digits, '-', '_' and '.'"
            );
        }
    }

    private void RequireUnusedName(string name)
    {
        RequireValidName(name);

        if (_draft.Tree.FindItem(name) is not null)
        {
            throw new CrushException(ErrorCode.AlreadyExists, $"a device or bucket named '{name}' already exists");
        }
    }
}
