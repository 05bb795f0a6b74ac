using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>What one step of a compound operation returned.</summary>
public sealed record StepOutput
{
    internal StepOutput(StepResult result)
    {
        Data = result.Data;
        Info = result.Stat is { } stat ? new ObjectInfo(stat) : null;
        Entries = result.Values;
        More = result.More;
    }

    /// <summary>What a read, or the query of one xattr, returned.</summary>
    public ReadOnlyMemory<byte> Data { get; }

    /// <summary>What <see cref="ObjectOperation.Stat"/> returned.</summary>
    public ObjectInfo? Info { get; }

    /// <summary>Xattrs or omap entries, in the order of the keys' UTF-8 bytes.</summary>
    public IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>> Entries { get; }

    /// <summary>The omap has more entries after these.</summary>
    public bool More { get; }
}
