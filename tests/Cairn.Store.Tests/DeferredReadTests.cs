using System.Security.Cryptography;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;

namespace Cairn.Store.Tests;

/// <summary>Large data that is in the kernel's page cache is left there for a socket to send.</summary>
public sealed class DeferredReadTests : IDisposable
{
    private const int Length = 1 << 20;
    private const int ReadsMax = 1000;
    private static readonly PgId Pg = new(1, 0);
    private static readonly ObjectId Id = new(1, "", "a");
    private readonly TemporaryStore _directory = new(directory: DiskDirectory.Create());

    public void Dispose() => _directory.Dispose();

    [Fact]
    public async Task Deferred_data_stays_at_its_location_until_the_buffer_is_disposed()
    {
        byte[] data = RandomNumberGenerator.GetBytes(Length);
        ObjectStore store = await _directory.OpenAsync();
        await store.SubmitAsync(
            Pg,
            new StoreTransaction().Add(new CreateCollection()).Add(new WriteData(Id, 0, data)),
            CancellationToken.None
        );
        using StoreBuffer buffer = await ReadUntilDeferredAsync(store);

        // Overwrite several times the store's capacity.
        for (int i = 0; i < 200; i++)
        {
            await store.SubmitAsync(
                Pg,
                new StoreTransaction().Add(new WriteData(Id, 0, RandomNumberGenerator.GetBytes(Length))),
                CancellationToken.None
            );
        }

        byte[] actual = new byte[Length];
        int done = 0;
        foreach (FileRange range in ChecksummedMemory.GetDeferredData(buffer.Memory, out _)!.Ranges)
        {
            done += RandomAccess.Read(
                (Microsoft.Win32.SafeHandles.SafeFileHandle)range.File,
                actual.AsSpan(done, range.Length),
                range.Offset
            );
        }

        Assert.Equal(data, actual);
        Assert.Equal(data, buffer.Memory.ToArray());
        await store.DisposeAsync();
    }

    /// <summary>
    /// Reads until a read is deferred. Data that is read only once is usually not added to the page cache.
    /// </summary>
    private static async Task<StoreBuffer> ReadUntilDeferredAsync(ObjectStore store)
    {
        for (int i = 0; i < ReadsMax; i++)
        {
            StoreBuffer buffer = (await store.ReadForSendAsync(Pg, Id, 0, Length, CancellationToken.None))!;
            if (ChecksummedMemory.GetDeferredData(buffer.Memory, out _) is not null)
            {
                return buffer;
            }

            buffer.Dispose();
        }

        throw new InvalidOperationException("no read was deferred");
    }
}
