using Cairn.Common;
using Cairn.Volumes.Copying;

namespace Cairn.Volumes.Transfer;

/// <summary>Writes a raw image to a stream. Holes are skipped if possible, or else written as zeros.</summary>
internal sealed class RawImageWriter : IExtentSink
{
    private readonly Stream _output;
    private readonly bool _skipsHoles;

    /// <summary>The offset in the image that corresponds to the stream's position.</summary>
    private long _offset;

    private RawImageWriter(Stream output)
    {
        _output = output;

        // Holes can be skipped by seeking only if the output has no existing data that would remain in them.
        _skipsHoles = output.CanSeek && output.Position >= output.Length;
    }

    public bool IsOrdered => true;

    /// <param name="source">The data of the image, from its start, with one extent in each batch.</param>
    public static Task CopyAsync(CopyEngine engine, ExtentSource source, Stream output, CancellationToken token)
    {
        RawImageWriter writer = new(output);
        if (writer._skipsHoles)
        {
            return engine.RunAsync(source, writer, token);
        }

        // The zeros pass through the engine like data, so that the progress advances within a large hole.
        ExtentSource filled = source with
        {
            ListBatches = stopping => FillHolesAsync(source.ListBatches(stopping), source.Size),
        };
        return engine.RunAsync(filled, writer, token);
    }

    public async Task WriteAsync(ExtentBatch batch, CancellationToken token)
    {
        Invariant.Require(
            batch.Data.Length == batch.End - batch.Offset,
            $"the batch at offset {batch.Offset} of a raw image has a hole"
        );

        SkipHole(end: batch.Offset);
        await _output.WriteAsync(batch.Data, token).NoContext();
        _offset = batch.End;
    }

    public Task CompleteAsync(long size, CancellationToken token)
    {
        SkipHole(end: size);

        // If the image ends with a hole, seeking alone has not extended the output.
        if (_skipsHoles)
        {
            _output.SetLength(_output.Position);
        }

        return _output.FlushAsync(token);
    }

    /// <summary>Adds batches of zeros before, between and after the batches of a source.</summary>
    private static async IAsyncEnumerable<ExtentBatch> FillHolesAsync(IAsyncEnumerable<ExtentBatch> batches, long size)
    {
        byte[] zeros = new byte[Math.Min(size, ExtentBatch.MaxExtentBytes)];
        long position = 0;
        await foreach (ExtentBatch batch in batches.NoContext())
        {
            foreach (ExtentBatch filler in ListZeros(zeros, position, batch.Offset))
            {
                yield return filler;
            }

            yield return batch;
            position = batch.End;
        }

        foreach (ExtentBatch filler in ListZeros(zeros, position, size))
        {
            yield return filler;
        }
    }

    private static IEnumerable<ExtentBatch> ListZeros(byte[] zeros, long start, long end)
    {
        for (long offset = start; offset < end; offset += zeros.Length)
        {
            int length = (int)Math.Min(zeros.Length, end - offset);
            yield return ExtentBatch.FromData(offset, zeros.AsMemory(0, length));
        }
    }

    private void SkipHole(long end)
    {
        if (end == _offset)
        {
            return;
        }

        Invariant.Require(_skipsHoles && end > _offset, $"a raw image would jump from offset {_offset} to {end}");
        _output.Position += end - _offset;
        _offset = end;
    }
}
