using System.Text.RegularExpressions;

namespace Cairn.Crush.Editing;

/// <summary>
/// Changes a CRUSH map the way Ceph does: the same ids, the same sums, the same refusals. <see cref="ToMap"/> gives the result.
/// </summary>
/// <remarks>
/// Each change carries weights up to the root, also in the weight sets of <c>choose_args</c>. Shadow trees are rebuilt, and keep their ids.
/// An operation that throws leaves the map as it was. Source: Ceph documentation, "CRUSH maps", "Add/move an OSD" and "Device classes".
/// </remarks>
public sealed partial class CrushEditor
{
    private readonly CrushDraft _draft;

    public CrushEditor(CrushMap map)
    {
        _draft = new CrushDraft(map);
        Rules = new RuleEditor(_draft);
        Classes = new DeviceClassEditor(_draft);
        WeightSets = new WeightSetEditor(_draft);
    }

    public RuleEditor Rules { get; }

    public DeviceClassEditor Classes { get; }

    public WeightSetEditor WeightSets { get; }

    /// <summary>
    /// Whether a new bucket gets its entry in every weight set, as in Ceph: without one the trees of device classes take its weight for 0.
    /// Only logs of monitors that were written before that was so need it false.
    /// </summary>
    public bool JoinsWeightSets { get; init; } = true;

    public CrushTunables Tunables
    {
        get => _draft.Tunables;
        set => _draft.Tunables = value;
    }

    /// <summary>Returns the map with all changes so far.</summary>
    public CrushMap ToMap() => _draft.ToMap();

    /// <summary>Checks the name of a bucket, device, rule or class. It may have letters, digits, <c>-</c>, <c>_</c> and <c>.</c>.</summary>
    public static bool IsValidName(string name) => NamePattern().IsMatch(name);

    [GeneratedRegex("^[A-Za-z0-9_.-]+$")]
    private static partial Regex NamePattern();

    /// <summary>Makes an empty bucket that is in no other yet.</summary>
    /// <returns>Its id: the free one nearest to -1.</returns>
    /// <exception cref="CrushException">The name is taken or not valid, or the type unknown.</exception>
    public int AddBucket(string name, string type, BucketAlgorithm algorithm = BucketAlgorithm.Straw2)
    {
        RequireFreeName(name);
        int typeId = _draft.RequireType(type);
        if (typeId == 0)
        {
            throw new CrushException(ErrorCode.InvalidArgument, $"'{name}' cannot be of type '{type}': that is the type of devices");
        }

        return CreateBucket(name, typeId, algorithm);
    }

    private int CreateBucket(string name, int type, BucketAlgorithm algorithm)
    {
        int id = FreeBucketId();
        _draft.Put(new CrushBucket { Id = id, Name = name, Type = type, Algorithm = algorithm });
        if (JoinsWeightSets)
        {
            WeightSets.AddBucket(id);
        }

        return id;
    }

    /// <summary>Gives a bucket or device another name; its place and id stay.</summary>
    public void Rename(string from, string to)
    {
        int id = _draft.RequireItem(from);
        RequireFreeName(to);
        if (id >= 0)
        {
            _draft.Put(_draft.Devices[id] with { Name = to });
            return;
        }

        _draft.Put(_draft.Buckets[id] with { Name = to });
        foreach ((ShadowKey key, int shadow) in _draft.Shadows)
        {
            if (key.Bucket == id)
            {
                _draft.Put(_draft.Buckets[shadow] with { Name = _draft.ShadowName(to, key.Class) });
            }
        }
    }

    private int FreeBucketId()
    {
        int id = -1;
        while (_draft.Buckets.ContainsKey(id))
        {
            id--;
        }

        return id;
    }

    private void RequireFreeName(string name)
    {
        if (!IsValidName(name))
        {
            throw new CrushException(ErrorCode.InvalidName, $"'{name}' is not a valid name: use letters, digits, '-', '_' and '.'");
        }

        if (_draft.Tree.FindItem(name) is not null)
        {
            throw new CrushException(ErrorCode.AlreadyExists, $"the name '{name}' is taken");
        }
    }
}
