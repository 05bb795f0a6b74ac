using Cairn.Objects;

namespace Cairn.Store.Reading;

/// <summary>
/// Stored data that has been left in the kernel's page cache instead of being read. It is disposed when the data is no
/// longer needed there.
/// </summary>
internal sealed class DeferredRead(IReadOnlyList<FileRange> ranges, Action read, Action release)
    : IDeferredData,
        IDisposable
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

    public void Dispose() => release();
}
