using System.IO.Hashing;

namespace Cairn.Store.Tests.Faults;

/// <summary>
/// The content of a file, without its name. Pages are immutable and the page list is copied on write, so an unmodified
/// disk image costs nothing. Thread-safe, because FASTER writes two pages of a spilling index concurrently.
/// </summary>
internal sealed class FaultInode
{
    private const int PageBytes = 4096;

    private readonly Lock _lock = new();

    /// <summary>The pages. A null page is all zeroes.</summary>
    private Page?[] _pages = [];

    /// <summary>Whether a copy shares the page list.</summary>
    private bool _isShared;

    /// <summary>The pages that are in the simulated page cache.</summary>
    private readonly HashSet<int> _cached = [];

    public int Length { get; private set; }

    /// <summary>A hash that is equal for equal content.</summary>
    public UInt128 ContentHash { get; private set; }

    public FaultInode Copy()
    {
        lock (_lock)
        {
            _isShared = true;
            return new FaultInode
            {
                _pages = _pages,
                _isShared = true,
                Length = Length,
                ContentHash = ContentHash,
            };
        }
    }

    public void Read(long offset, Span<byte> result)
    {
        lock (_lock)
        {
            while (!result.IsEmpty)
            {
                (int page, int at, int count) = MapToPage(offset, result.Length);
                if (_pages[page] is { } written)
                {
                    written.Bytes.AsSpan(at, count).CopyTo(result);
                }
                else
                {
                    result[..count].Clear();
                }

                offset += count;
                result = result[count..];
            }
        }
    }

    public void Cache(long offset, int length)
    {
        lock (_lock)
        {
            _cached.UnionWith(Enumerable.Range((int)(offset / PageBytes), length / PageBytes));
        }
    }

    /// <returns>The number of bytes read, up to the first page that is not cached.</returns>
    public int ReadIfCached(long offset, Span<byte> result)
    {
        lock (_lock)
        {
            int pages = 0;
            while (pages < result.Length / PageBytes && _cached.Contains((int)(offset / PageBytes) + pages))
            {
                pages++;
            }

            Read(offset, result[..(pages * PageBytes)]);
            return pages * PageBytes;
        }
    }

    public void Write(long offset, ReadOnlySpan<byte> data)
    {
        lock (_lock)
        {
            Grow((int)offset + data.Length);
            if (_isShared)
            {
                _pages = [.. _pages];
                _isShared = false;
            }

            while (!data.IsEmpty)
            {
                (int page, int at, int count) = MapToPage(offset, data.Length);
                _cached.Remove(page);
                Page? before = _pages[page];
                Page? after = CopyWithChange(before, page, at, data[..count]);
                ContentHash ^= (before?.Hash ?? 0) ^ (after?.Hash ?? 0);
                _pages[page] = after;
                offset += count;
                data = data[count..];
            }
        }
    }

    public void Grow(int length)
    {
        lock (_lock)
        {
            int pages = (length + PageBytes - 1) / PageBytes;
            if (pages > _pages.Length)
            {
                _isShared = false;
                Array.Resize(ref _pages, Math.Max(pages, Math.Min(_pages.Length * 2, _pages.Length + 1024)));
            }

            Length = Math.Max(Length, length);
        }
    }

    /// <summary>Chooses a random bit of the file, usually in a page that contains data.</summary>
    public int ChooseBit(Random random)
    {
        List<int> used = [.. Enumerable.Range(0, Length / PageBytes).Where(page => _pages[page] is not null)];
        if (used.Count == 0 || random.Next(8) == 0)
        {
            return random.Next(Length * 8);
        }

        const int PageBits = PageBytes * 8;
        int chosenPage = used[random.Next(used.Count)];
        return (chosenPage * PageBits) + random.Next(PageBits);
    }

    public void Flip(int bit)
    {
        byte[] one = new byte[1];
        Read(bit / 8, one);
        one[0] ^= (byte)(1 << (bit % 8));
        Write(bit / 8, one);
    }

    private static Page? CopyWithChange(Page? page, int number, int at, ReadOnlySpan<byte> data)
    {
        byte[] bytes;
        if (data.Length == PageBytes)
        {
            bytes = data.ToArray();
        }
        else
        {
            bytes = new byte[PageBytes];
            page?.Bytes.CopyTo(bytes, 0);
            data.CopyTo(bytes.AsSpan(at));
        }

        return bytes.AsSpan().ContainsAnyExcept((byte)0)
            ? new Page(bytes, XxHash128.HashToUInt128(bytes, number))
            : null;
    }

    private static (int Page, int At, int Count) MapToPage(long offset, int length)
    {
        int at = (int)(offset % PageBytes);
        return ((int)(offset / PageBytes), at, Math.Min(length, PageBytes - at));
    }

    /// <param name="Hash">The hash of the content and its position in the file.</param>
    private sealed record Page(byte[] Bytes, UInt128 Hash);
}
