namespace Cairn.Backups.Verification;

/// <summary>The objects of a chain that must be read before they are relied on, because a check found damage.</summary>
internal sealed class SuspectObjects(ChainRecord record)
{
    /// <summary>Beyond this number, a record names only the backups that own damaged objects.</summary>
    private const int MaxObjects = 1000;

    private readonly HashSet<string> _owners = [.. record.SuspectOwners];

    private readonly HashSet<ChainObject> _objects =
    [
        .. record.DamagedObjects.Select(static stored => new ChainObject(stored.Owner, stored.Segment, stored.Number)),
    ];

    public static SuspectObjects None { get; } = new(new ChainRecord());

    public bool IsEmpty => _owners.Count == 0 && _objects.Count == 0;

    /// <summary>Enters the damaged objects in a new record.</summary>
    public static void Store(ChainRecord record, IEnumerable<ChainObject> damaged)
    {
        ChainObject[] objects = [.. damaged.Distinct()];
        if (objects.Length > MaxObjects)
        {
            record.SuspectOwners.AddRange(objects.Select(static found => found.Owner).Distinct());
            return;
        }

        foreach (ChainObject found in objects)
        {
            ChainRecord.Types.DamagedObject stored = new()
            {
                Owner = found.Owner,
                Segment = found.Segment,
                Number = found.Number,
            };
            record.DamagedObjects.Add(stored);
        }
    }

    public bool Contains(ChainObject candidate) => _objects.Contains(candidate) || _owners.Contains(candidate.Owner);
}
