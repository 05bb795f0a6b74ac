using Cairn.Client;

namespace Cairn.Cluster.Tests.Harness;

/// <summary>
/// A set of objects with little data and many attributes, so that few of them produce a large index, together with
/// their expected contents. Each object has at most one operation in flight.
/// </summary>
public sealed class SmallObjectSet(PoolContext pool, int count)
{
    private const int InFlight = 48;
    private const int OmapEntries = 6;
    private const int DataBytesMax = 2000;
    private const int ValueBytesMax = 500;

    // The data, the xattr and each omap value of an object are its parts. Their numbers seed their contents.
    private const int DataPart = 0;
    private const int XattrPart = 1;
    private const int FirstOmapPart = 2;

    /// <summary>
    /// Each version is this much longer than the previous one, so that no index record is updated in place.
    /// </summary>
    private const int BytesPerVersion = 16;

    /// <summary>The number of times that each object has been written, negated if it has since been removed.</summary>
    private readonly int[] _versions = new int[count];

    public IEnumerable<int> All => Enumerable.Range(0, count);

    /// <summary>Creates or overwrites each of these objects. Every fourth one is verified first.</summary>
    public Task WriteAsync(IEnumerable<int> numbers) => ForEachAsync(numbers, async number =>
        {
            if (number % 4 == 0)
            {
                await VerifyAsync(number);
            }

            int version = Math.Abs(_versions[number]) + 1;
            _versions[number] = version;
            byte[] data = CreateBytes(number, version, DataPart);
            ObjectOperation write = new ObjectOperation()
                .WriteFull(data)
                .SetXattr("x", CreateBytes(number, version, XattrPart))
                .SetOmap(CreateOmap(number, version));
            await pool.OperateAsync(GetName(number), write);
        });

    public Task RemoveAsync(IEnumerable<int> numbers) => ForEachAsync(numbers, async number =>
        {
            _versions[number] = -_versions[number];
            await pool.RemoveAsync(GetName(number));
        });

    /// <summary>Reads and lists all objects.</summary>
    public async Task VerifyAllAsync()
    {
        await ForEachAsync(All, VerifyAsync);
        var listed = new HashSet<string>();
        await foreach (var id in pool.ListObjectsAsync())
        {
            Assert.True(listed.Add(id.Name), $"{id} is listed twice");
        }

        Assert.Equal(All.Where(number => _versions[number] > 0).Select(GetName).Order(), listed.Order());
    }

    private async Task VerifyAsync(int number)
    {
        int version = _versions[number];
        try
        {
            ObjectOperation read = new ObjectOperation().Read().GetXattr("x").GetOmapRange(null, OmapEntries + 1);
            IReadOnlyList<StepOutput> found = (await pool.OperateAsync(GetName(number), read)).Steps;
            Assert.True(version > 0, $"{GetName(number)} exists but should not");
            AssertSame(CreateBytes(number, version, DataPart), found[0].Data, number);
            AssertSame(CreateBytes(number, version, XattrPart), found[1].Data, number);
            KeyValuePair<string, ReadOnlyMemory<byte>>[] omap = CreateOmap(number, version);
            Assert.Equal(omap.Select(static e => e.Key), found[2].Entries.Select(static e => e.Key));
            Assert.All(omap.Zip(found[2].Entries), pair => AssertSame(pair.First.Value, pair.Second.Value, number));
        }
        catch (ObjectNotFoundException)
        {
            Assert.True(version <= 0, $"{GetName(number)} is missing");
        }
    }

    private static void AssertSame(ReadOnlyMemory<byte> written, ReadOnlyMemory<byte> read, int number) =>
        Assert.True(written.Span.SequenceEqual(read.Span), $"{GetName(number)} differs from what was written");

    private static Task ForEachAsync(IEnumerable<int> numbers, Func<int, Task> work) =>
        Parallel.ForEachAsync(numbers, new ParallelOptions { MaxDegreeOfParallelism = InFlight }, (number, _) =>
            new ValueTask(work(number))
        );

    private static string GetName(int number) => $"small-{number}";

    private static KeyValuePair<string, ReadOnlyMemory<byte>>[] CreateOmap(int number, int version) =>
        [
            .. Enumerable
                .Range(0, OmapEntries)
                .Select(i => new KeyValuePair<string, ReadOnlyMemory<byte>>(
                    $"key-{i:d2}",
                    CreateBytes(number, version, FirstOmapPart + i)
                )),
        ];

    // The lengths vary, so that records end at arbitrary offsets.
    private static byte[] CreateBytes(int number, int version, int part)
    {
        var random = new Random((number * 1009 + version) * 31 + part);
        int bytesMax = part == DataPart ? DataBytesMax : ValueBytesMax;
        int baseLength = bytesMax * GetLengthPerMille(number, part) / 1000;
        byte[] bytes = new byte[baseLength + (version * BytesPerVersion)];
        random.NextBytes(bytes);
        return bytes;
    }

    private static int GetLengthPerMille(int number, int part) => new Random(number * 31 + part).Next(1000);
}
