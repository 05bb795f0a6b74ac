using System.Globalization;
using Cairn.Store.Index;
using Cairn.Store.Tests.Faults;
using Cairn.Store.Tests.Model;

namespace Cairn.Store.Tests;

/// <summary>
/// Flips one bit anywhere in the store's files, which must result in an error or the correct content, never wrong
/// content. <c>scripts/soak store</c> runs more flips by setting CAIRN_STORE_FLIPS.
/// </summary>
public sealed class BitFlipTests
{
    private static readonly int Flips = Environment.GetEnvironmentVariable("CAIRN_STORE_FLIPS") is { } text
        ? int.Parse(text, CultureInfo.InvariantCulture)
        : Campaign.Choose(quick: 100, full: 300);

    private static readonly StoreOptions Options = TemporaryStore.Small with
    {
        MaxWalBytes = 1 << 20,
        MaxStagedBytes = 256 << 10,
        WalFileBytes = 256 << 10,
        IndexMemoryBytes = 8 << 20,
        IndexPool = new IndexCache.Pool(),
    };

    [Fact]
    public async Task Bit_flips_in_a_cleanly_stopped_store_are_reported_repaired_or_harmless()
    {
        (FaultStorage storage, string content) = await PopulatedStorage.Create(Options, clean: true);
        await FlipAndCheck(storage, content, Flips);
    }

    [Fact]
    public async Task Bit_flips_after_a_crash_never_return_wrong_data()
    {
        (FaultStorage storage, string content) = await PopulatedStorage.Create(Options, clean: false);
        await FlipAndCheck(storage, content, Flips);
    }

    /// <summary>
    /// A length of several pages makes the store read the block again, and so does a failed read or a wrong checksum.
    /// </summary>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_wrong_block_length_in_the_index_is_reported_instead_of_read_forever(bool failsEverySecondRead)
    {
        const int PageBytes = 4096,
            BitWorthOnePage = (4 * 8) + 12;
        FaultStorage filled = (await PopulatedStorage.Create(Options, clean: true)).Storage;
        string table = filled
            .Names.Where(static n => n.Key.StartsWith("index/", StringComparison.Ordinal))
            .MaxBy(n => n.Value.Length)
            .Key;
        int reported = 0;
        for (int page = 0; page < filled.Names[table].Length / PageBytes; page++)
        {
            FaultStorage storage = filled.Copy();
            int reads = 0;
            storage.Names[table].Flip((page * PageBytes * 8) + BitWorthOnePage);
            storage.Fault = (call, file) =>
            {
                Assert.True(
                    call != DiskCall.Read || file != table || ++reads < 1000,
                    $"page {page} is read again and again"
                );
                if (call == DiskCall.Read && file == table && failsEverySecondRead && reads % 2 == 1)
                {
                    throw new IOException("bad sector");
                }
            };
            try
            {
                await ObjectStore.Open(storage, Options).CloseWithoutCheckpointAsync();
            }
            catch (StoreFailedException)
            {
                reported++;
            }
        }

        Assert.NotEqual(0, reported);
    }

    private static async Task FlipAndCheck(FaultStorage filled, string expected, int flips)
    {
        var random = new Random(flips);
        List<string> names =
        [
            .. filled.Names.Where(n => n.Value.Length > 0).Select(n => n.Key).Order(StringComparer.Ordinal),
        ];
        int reported = 0;
        for (int flip = 0; flip < flips; flip++)
        {
            FaultStorage storage = filled.Copy();
            string file = names[flip % names.Count];
            FaultInode target = storage.Names[file];
            int bit = target.ChooseBit(random);
            target.Flip(bit);
            try
            {
                ObjectStore store = ObjectStore.Open(storage, Options);
                string found;
                try
                {
                    found = await StoreFormatter.Describe(store);
                }
                finally
                {
                    await store.CloseWithoutCheckpointAsync();
                }

                Assert.True(expected == found, $"wrong content after flipping bit {bit} of {file}");
            }
            catch (IOException)
            {
                reported++;
            }
        }

        Assert.True(reported > 0, "no bit flip was detected");
        TestContext.Current.TestOutputHelper?.WriteLine(
            $"{flips} bits flipped, {reported} reported, the rest repaired or harmless"
        );
    }
}
