using System.Runtime.InteropServices;

namespace Cairn.Store.Devices;

/// <summary>
/// A range of pinned memory, aligned as <see cref="IBlockFile"/> requires. It has the layout of the kernel's
/// <c>struct iovec</c>.
/// </summary>
[StructLayout(LayoutKind.Sequential)]
internal readonly unsafe struct IoBuffer(byte* start, int length)
{
    private readonly byte* _start = start;
    private readonly nint _length = length;

    public byte* Start => _start;

    public int Length => (int)_length;

    public ReadOnlySpan<byte> Bytes => new(_start, (int)_length);

    public static long GetTotalLength(ReadOnlySpan<IoBuffer> pieces)
    {
        long length = 0;
        foreach (IoBuffer piece in pieces)
        {
            length += piece.Length;
        }

        return length;
    }
}
