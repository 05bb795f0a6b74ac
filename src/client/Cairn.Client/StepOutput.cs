using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>The result of one step of a compound operation.</summary>
public sealed record StepOutput
{
    /// <summary>Creates an empty result. Intended for tests of applications.</summary>
    public StepOutput() { }

    internal StepOutput(StepResult result)
    {
        Data = result.Data;
        Info = result.Stat is { } stat ? new ObjectInfo(stat) : null;
        Entries = result.Values;
        More = result.More;
    }

    /// <summary>The data returned by a read, or the value of a single xattr.</summary>
    public ReadOnlyMemory<byte> Data { get; init; }

    /// <summary>The result of <see cref="ObjectOperation.Stat"/>.</summary>
    public ObjectInfo? Info { get; init; }

    /// <summary>The xattrs or omap entries, ordered by the UTF-8 bytes of their keys.</summary>
    public IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>> Entries { get; init; } = [];

    /// <summary>Whether the omap has more entries after these.</summary>
    public bool More { get; init; }
}
