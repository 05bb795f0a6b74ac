using System.Globalization;
using System.Text;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Objects;
using Cairn.Simulation.History;

namespace Cairn.Simulation.Workloads;

/// <summary>
/// The expected contents of a volume, block by block, wherever the data is stored. As on a disk, a block has one write in flight at a time,
/// so its values form a sequence, and a read must return one that had not been replaced when the read started.
/// </summary>
internal sealed class CloneModel
{
    public const int BlocksInObject = 4;
    public const int BlockBytes = 8;
    public const int ObjectBytes = BlocksInObject * BlockBytes;

    private readonly int _number;
    private readonly List<byte[]>[] _values;

    /// <summary>For each block, the index of the oldest value that it may still have.</summary>
    private readonly int[] _oldest;

    private int _written;

    /// <summary>Creates a volume filled with zeros.</summary>
    public CloneModel(long pool, int objects)
        : this(pool, 0, [.. Enumerable.Range(0, objects * BlocksInObject).Select(static _ => new List<byte[]> { new byte[BlockBytes] })])
    {
    }

    private CloneModel(long pool, int number, List<byte[]>[] values)
    {
        (_number, _values, _oldest) = (number, values, new int[values.Length]);
        Id = new NamespaceId(pool, VolumeNamespace.GetName(string.Create(CultureInfo.InvariantCulture, $"clone-{number}")));
        int objects = values.Length / BlocksInObject;
        Names = [.. Enumerable.Range(0, objects).Select(static i => i.ToString("x16", CultureInfo.InvariantCulture))];
    }

    public NamespaceId Id { get; }

    public IReadOnlyList<string> Names { get; }

    /// <summary>The snapshot that it was cloned from, or null if it is not a clone or has been flattened.</summary>
    public Origin? Parent { get; set; }

    /// <summary>Whether new writes are blocked because a snapshot is being created.</summary>
    public bool IsFrozen { get; set; }

    /// <summary>The epoch of its snapshot. A host resumes writing only when it has that map.</summary>
    public Epoch ThawEpoch { get; set; }

    public ObjectId GetObjectId(int index) => new(Id.Pool, Id.Name, Names[index]);

    /// <summary>Creates the model of a clone. The snapshot must have been created while no write was in flight.</summary>
    public CloneModel CloneAt(ulong snapshot) =>
        new(Id.Pool, _number + 1, [.. _values.Select((v, block) => v[_oldest[block]..])]) { Parent = new Origin(this, snapshot) };

    /// <summary>Records that these blocks may have new values from now on.</summary>
    /// <returns>The new data: zeros for a discard, and otherwise unique bytes.</returns>
    public byte[] BeginChange(int first, int count, bool isDiscard)
    {
        for (int block = first; block < first + count; block++)
        {
            _values[block].Add(isDiscard
                ? new byte[BlockBytes]
                : Encoding.ASCII.GetBytes(string.Create(CultureInfo.InvariantCulture, $"{(byte)_number:x2}:{(ushort)_written++:x4};")));
        }

        return [.. _values[first..(first + count)].SelectMany(static v => v[^1])];
    }

    /// <summary>Records that these blocks can no longer have anything older than their newest values.</summary>
    public void EndChange(int first, int count)
    {
        for (int block = first; block < first + count; block++)
        {
            _oldest[block] = _values[block].Count - 1;
        }
    }

    /// <returns>The state that <see cref="EndRead"/> needs about the start of the read.</returns>
    public int[] BeginRead(int index) => _oldest[(index * BlocksInObject)..((index + 1) * BlocksInObject)];

    /// <param name="data">All bytes of the object.</param>
    /// <returns>A description of the mismatch, or null if the data is valid.</returns>
    public string? EndRead(int index, int[] oldestAtStart, byte[] data)
    {
        for (int i = 0; i < BlocksInObject; i++)
        {
            int block = (index * BlocksInObject) + i;
            byte[] read = data[(i * BlockBytes)..((i + 1) * BlockBytes)];
            int found = _values[block].FindIndex(oldestAtStart[i], v => v.AsSpan().SequenceEqual(read));
            if (found < 0)
            {
                return $"block {i} of {GetObjectId(index)} reads as {OperationFormatter.Format(read)}, but expected "
                    + string.Join(" or ", _values[block].Skip(oldestAtStart[i]).Select(static v => OperationFormatter.Format(v)));
            }

            _oldest[block] = Math.Max(_oldest[block], found);
        }

        return null;
    }

    internal sealed record Origin(CloneModel Volume, ulong Snapshot)
    {
        public ObjectId GetObjectId(int index) => Volume.GetObjectId(index).AtSnapshot(Snapshot);
    }
}
