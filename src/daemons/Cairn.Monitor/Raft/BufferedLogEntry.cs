using DotNext.IO;
using DotNext.Net.Cluster.Consensus.Raft;

namespace Cairn.Monitor.Raft;

/// <summary>
/// An entry or snapshot that has been received completely. DotNext itself would accept a truncated one.
/// </summary>
internal sealed class BufferedLogEntry : IRaftLogEntry
{
    private readonly byte[] _content;

    private BufferedLogEntry(byte[] content) => _content = content;

    private BufferedLogEntry(IRaftLogEntry entry, byte[] content)
        : this(content)
    {
        Term = entry.Term;
        CommandId = entry.CommandId;
        IsConfiguration = entry.IsConfiguration;
        IsSnapshot = entry.IsSnapshot;
    }

    public long Term { get; private init; }

    public int? CommandId { get; }

    public bool IsConfiguration { get; }

    public bool IsSnapshot { get; private init; }

    public long? Length => _content.Length;

    public bool IsReusable => true;

    public static BufferedLogEntry FromSnapshot(byte[] content, long term) =>
        new(content) { Term = term, IsSnapshot = true };

    /// <exception cref="IOException">The entry is truncated.</exception>
    public static async ValueTask<BufferedLogEntry> ReadAsync<TEntry>(TEntry entry, CancellationToken token)
        where TEntry : IRaftLogEntry
    {
        byte[] content = await entry.ToByteArrayAsync(token: token);
        long? expectedLength = entry.Length;
        if (expectedLength is not null && expectedLength != content.Length)
        {
            throw new IOException($"truncated log entry: expected {expectedLength} bytes, received {content.Length}");
        }

        return new BufferedLogEntry(entry, content);
    }

    public bool TryGetMemory(out ReadOnlyMemory<byte> memory)
    {
        memory = _content;
        return true;
    }

    public ValueTask WriteToAsync<TWriter>(TWriter writer, CancellationToken token)
        where TWriter : notnull, IAsyncBinaryWriter => writer.Invoke(_content, token);
}
