using Cairn.Store.Devices;

namespace Cairn.Store.Tests.Faults;

/// <summary>A device with one block that is unreadable until it is overwritten.</summary>
internal sealed class BadSectorDevice(IBlockFile device, long badOffset) : IBlockFile
{
    public bool IsRewritten { get; private set; }

    public string Name => device.Name;

    public long Length => device.Length;

    public void Allocate(long offset, long length) => device.Allocate(offset, length);

    public void Read(long offset, Span<byte> buffer)
    {
        if (!IsRewritten && CoversBadBlock(offset, buffer.Length))
        {
            throw new IOException("bad sector");
        }

        device.Read(offset, buffer);
    }

    public void Write(long offset, ReadOnlySpan<byte> data)
    {
        device.Write(offset, data);
        if (CoversBadBlock(offset, data.Length))
        {
            IsRewritten = true;
        }
    }

    public void Sync() => device.Sync();

    public void Dispose() { }

    private bool CoversBadBlock(long offset, int length) => offset <= badOffset && badOffset < offset + length;
}
