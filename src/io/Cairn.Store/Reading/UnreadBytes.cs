using Cairn.Objects;

namespace Cairn.Store.Reading;

/// <summary>Stored bytes that are in the kernel's page cache. This is disposed when nobody needs them there any more.</summary>
internal sealed class UnreadBytes(IReadOnlyList<FileRange> ranges, Action read, Action release) : IUnreadBytes, IDisposable
{
    private readonly Lock _lock = new();
    private volatile bool _isRead;

    public bool IsRead => _isRead;

    public IReadOnlyList<FileRange> Ranges => ranges;

    public void Read()
    {
        lock (_lock)
        {
            if (!_isRead)
            {
                read();
                _isRead = true;
            }
        }
    }

    /// <summary>Reads the bytes and releases their place on the disk, which may be overwritten from now on.</summary>
    public void ReadBeforeItGoes()
    {
        try
        {
            Read();
        }
        catch (IOException)
        {
            // Code that uses the bytes later gets the error then.
        }

        Dispose();
    }

    public void Dispose() => release();
}
