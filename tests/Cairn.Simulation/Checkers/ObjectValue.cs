using Cairn.Common;
using Cairn.Maps;

namespace Cairn.Simulation.Checkers;

/// <summary>The state of an object in the sequential specification. Instances are compared by content.</summary>
public sealed class ObjectValue : IEquatable<ObjectValue>
{
    private readonly uint _hash;

    public ObjectValue(bool exists, byte[] data, string? mark)
    {
        Exists = exists;
        Data = data;
        Mark = mark;

        uint dataHash = Crc32C.Append(exists ? 1u : 0u, data);
        uint markHash = mark is null ? 0 : ObjectHash.Compute("", mark);
        _hash = dataHash ^ markHash;
    }

    public static ObjectValue Absent { get; } = new(exists: false, [], mark: null);

    public bool Exists { get; }

    public byte[] Data { get; }

    /// <summary>The only xattr that workloads use, or null if it is not set.</summary>
    public string? Mark { get; }

    public ObjectValue WithData(byte[] data) => new(exists: true, data, Mark);

    public bool Equals(ObjectValue? other) =>
        other is not null
        && _hash == other._hash
        && Exists == other.Exists
        && Mark == other.Mark
        && Data.AsSpan().SequenceEqual(other.Data);

    public override bool Equals(object? obj) => Equals(obj as ObjectValue);

    public override int GetHashCode() => (int)_hash;
}
