using System.Buffers;

namespace Cairn.Client.Striping;

/// <summary>A part of a file in a pooled buffer. Return the buffer, unless an abandoned operation may still be sent from it.</summary>
internal readonly record struct Piece(byte[] Buffer, int Length)
{
    public ReadOnlyMemory<byte> Data => Buffer.AsMemory(0, Length);

    public void Return() => ArrayPool<byte>.Shared.Return(Buffer);
}

/// <summary>Reads a stream in pieces of <see cref="StripedObject.ObjectSize"/>.</summary>
internal sealed class PieceReader(Stream source)
{
    private const int Whole = StripedObject.ObjectSize;

    /// <summary>The last piece was not whole: no other follows.</summary>
    public bool HasEnded { get; private set; }

    /// <summary>Bytes to come, as far as that is known; 0 for a pipe.</summary>
    public long Expected => source.CanSeek ? source.Length - source.Position : 0;

    /// <summary>Reads the next piece. Most files are small, and get a buffer smaller than 4 MiB.</summary>
    public async Task<Piece> NextAsync(CancellationToken cancellationToken)
    {
        // Ask for one byte more than expected: if the buffer is not filled, the stream has ended.
        byte[] buffer = ArrayPool<byte>.Shared.Rent((int)Math.Clamp(source.CanSeek ? Expected + 1 : Whole, 1, Whole));
        int room = Math.Min(buffer.Length, Whole);
        int length = await source.ReadAtLeastAsync(buffer.AsMemory(0, room), room, false, cancellationToken).ConfigureAwait(false);
        if (length == room && room < Whole)
        {
            byte[] larger = ArrayPool<byte>.Shared.Rent(Whole);
            buffer.AsSpan(0, length).CopyTo(larger);
            ArrayPool<byte>.Shared.Return(buffer);
            buffer = larger;
            Memory<byte> rest = buffer.AsMemory(length, Whole - length);
            length += await source.ReadAtLeastAsync(rest, rest.Length, false, cancellationToken).ConfigureAwait(false);
        }

        HasEnded = length < Whole;
        return new Piece(buffer, length);
    }
}
