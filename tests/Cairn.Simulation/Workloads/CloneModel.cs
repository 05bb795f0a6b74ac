using System.Globalization;
using System.Text;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Objects;
using Cairn.Simulation.History;

namespace Cairn.Simulation.Workloads;

/// <summary>
/// What a volume must show, block by block, wherever the bytes lie. As on a disk, a block has one change under way at a time: so its
/// values form a line, and a read must give one that was not yet replaced when the read began.
/// </summary>
internal sealed class CloneModel
{
    public const int BlocksInObject = 4;
    public const int BlockBytes = 8;
    public const int ObjectBytes = BlocksInObject * BlockBytes;

    private readonly int _number;
    private readonly List<byte[]>[] _values;

    /// <summary>Of each block, the first of its values that it may still have.</summary>
    private readonly int[] _oldest;

    private int _written;

    /// <summary>Makes a volume of zeroes.</summary>
    public CloneModel(long pool, int objects)
        : this(pool, 0, [.. Enumerable.Range(0, objects * BlocksInObject).Select(static _ => new List<byte[]> { new byte[BlockBytes] })])
    {
    }

    private CloneModel(long pool, int number, List<byte[]>[] values)
    {
        (_number, _values, _oldest) = (number, values, new int[values.Length]);
        Id = new NamespaceId(pool, VolumeNamespace.Of(string.Create(CultureInfo.InvariantCulture, $"clone-{number}")));
        int objects = values.Length / BlocksInObject;
        Names = [.. Enumerable.Range(0, objects).Select(static i => i.ToString("x16", CultureInfo.InvariantCulture))];
    }

    public NamespaceId Id { get; }

    public IReadOnlyList<string> Names { get; }

    /// <summary>What it was cloned from; null: nothing, or it has become independent.</summary>
    public Origin? Parent { get; set; }

    /// <summary>No change may begin, since a snapshot is being made.</summary>
    public bool IsFrozen { get; set; }

    /// <summary>The epoch of its snapshot: a host writes on only when it has that map.</summary>
    public Epoch ThawsIn { get; set; }

    public ObjectId ObjectAt(int index) => new(Id.Pool, Id.Name, Names[index]);

    /// <summary>The snapshot must have been made while no change was under way.</summary>
    public CloneModel CloneAt(ulong snapshot) =>
        new(Id.Pool, _number + 1, [.. _values.Select((v, block) => v[_oldest[block]..])]) { Parent = new Origin(this, snapshot) };

    /// <summary>From now on these blocks may have new values.</summary>
    /// <returns>Their bytes: zeroes, or else unlike all others.</returns>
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

    /// <summary>From now on these blocks have nothing older than their newest values.</summary>
    public void EndChange(int first, int count)
    {
        for (int block = first; block < first + count; block++)
        {
            _oldest[block] = _values[block].Count - 1;
        }
    }

    /// <returns>What <see cref="EndRead"/> needs to know of this moment.</returns>
    public int[] BeginRead(int index) => _oldest[(index * BlocksInObject)..((index + 1) * BlocksInObject)];

    /// <param name="data">All bytes of the object.</param>
    /// <returns>What is wrong with them; null: nothing.</returns>
    public string? EndRead(int index, int[] begun, byte[] data)
    {
        for (int i = 0; i < BlocksInObject; i++)
        {
            int block = (index * BlocksInObject) + i;
            byte[] read = data[(i * BlockBytes)..((i + 1) * BlockBytes)];
            int found = _values[block].FindIndex(begun[i], v => v.AsSpan().SequenceEqual(read));
            if (found < 0)
            {
                return $"block {i} of {ObjectAt(index)} reads as {OperationText.Of(read)}, and can only be "
                    + string.Join(" or ", _values[block].Skip(begun[i]).Select(static v => OperationText.Of(v)));
            }

            _oldest[block] = Math.Max(_oldest[block], found);
        }

        return null;
    }

    internal sealed record Origin(CloneModel Volume, ulong Snapshot)
    {
        public ObjectId ObjectAt(int index) => Volume.ObjectAt(index).At(Snapshot);
    }
}
