using System.Buffers;
using Cairn.Backups.Format;
using Cairn.Common;

namespace Cairn.Backups.Archives;

/// <summary>Writes one new segment from its start. All packs but the last are full, and the index follows them.</summary>
/// <param name="name">The name of the backup.</param>
/// <param name="onStored">Receives the size of each file that has been written.</param>
internal sealed class ArchiveSegmentWriter(BackupChain chain, string name, long number, Action<int> onStored)
    : IAsyncDisposable
{
    public const int PackBytes = SegmentMap.PackBlocks * SegmentMap.BlockBytes;

    private const int PacksInFlight = 4;

    private readonly ArrayBufferWriter<byte> _pack = new();
    private readonly Queue<Task<int>> _uploads = [];
    private readonly SegmentIndex _index = new();

    public long Number => number;

    /// <summary>The number of bytes that have been appended.</summary>
    public int Length { get; private set; }

    public async Task AppendAsync(ReadOnlyMemory<byte> data, CancellationToken token)
    {
        Invariant.Require(data.Length <= SegmentMap.Bytes - Length, $"segment {number} of {name} would overflow");
        Length += data.Length;

        while (!data.IsEmpty)
        {
            int count = Math.Min(data.Length, PackBytes - _pack.WrittenCount);
            _pack.Write(data.Span[..count]);
            data = data[count..];

            if (_pack.WrittenCount == PackBytes)
            {
                await WaitForUploadsAsync(remaining: PacksInFlight - 1);
                StartUpload(token);
            }
        }
    }

    /// <summary>Writes the last pack and the index, and returns the segment's entry for the manifest.</summary>
    public async Task<SegmentObjects> CompleteAsync(CancellationToken token)
    {
        Invariant.Require(Length > 0, $"segment {number} of {name} would be empty");
        if (_pack.WrittenCount > 0)
        {
            int padding =
                (SegmentMap.BlockBytes - (_pack.WrittenCount % SegmentMap.BlockBytes)) % SegmentMap.BlockBytes;
            _pack.Write(new byte[padding]);
            StartUpload(token);
        }

        await WaitForUploadsAsync(remaining: 0);
        onStored(await chain.WriteIndexAsync(name, number, _index, token));
        return SegmentObjects.From(number, name, _index);
    }

    /// <summary>Waits for the uploads that a failure has left. Only the first error is reported.</summary>
    public async ValueTask DisposeAsync()
    {
        Task remaining = Task.WhenAll(_uploads);
        await remaining.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private void StartUpload(CancellationToken token)
    {
        int position = _index.Packs.Count;
        int blocks = _pack.WrittenCount / SegmentMap.BlockBytes;
        _index.Packs.Add(
            new SegmentIndex.Types.Pack
            {
                Owner = name,
                Number = position,
                Blocks = blocks,
            }
        );
        _index.Extents.Add(
            new SegmentIndex.Types.Extent
            {
                Block = position * SegmentMap.PackBlocks,
                Count = blocks,
                Pack = position,
            }
        );

        Func<CancellationToken, Task<int>> uploadAsync = chain.EncodePack(name, number, position, _pack.WrittenSpan);
        _pack.ResetWrittenCount();
        _uploads.Enqueue(uploadAsync(token));
    }

    private async Task WaitForUploadsAsync(int remaining)
    {
        while (_uploads.Count > remaining)
        {
            onStored(await _uploads.Dequeue());
        }
    }
}
