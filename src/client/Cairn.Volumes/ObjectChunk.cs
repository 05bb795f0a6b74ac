using Cairn.Client;

namespace Cairn.Volumes;

/// <summary>
/// A range of a volume within a single object: the stored data, followed by zeros. The receiver must dispose it when
/// done with the data.
/// </summary>
/// <param name="Stored">The stored data, or null if there is none.</param>
internal readonly record struct ObjectChunk(ReadBuffer? Stored, int Length) : IDisposable
{
    public ReadOnlyMemory<byte> Data => Stored?.Memory ?? default;

    public void CopyTo(Span<byte> destination)
    {
        ReadOnlySpan<byte> data = Data.Span;
        data.CopyTo(destination);
        destination[data.Length..Length].Clear();
    }

    public void Dispose() => Stored?.Dispose();
}
