using System.Collections.Concurrent;
using System.IO.Hashing;
using System.Text;
using Cairn.Backups;
using Cairn.Backups.Archives;
using Cairn.Backups.Format;
using Cairn.Backups.Records;
using Cairn.Backups.Stores;
using Cairn.Buckets.Records;
using Cairn.Fuzz.Inputs;
using Cairn.Volumes.Copying;
using Google.Protobuf;

namespace Cairn.Fuzz.Targets;

/// <summary>
/// The objects of an unencrypted backup target, whose checksums anyone with access to it can compute. Backups are
/// listed, verified, restored and collected. A restore stays within its volume, and succeeds if the verification has.
/// </summary>
internal sealed class BackupTarget : FuzzTarget
{
    private const string Chain = "0123456789abcdef";
    private const string Backup = "00000001-0000000a";
    private const string PackPath = $"data/{Chain}/{Backup}/0.0";
    private const long PageNumber = 1;
    private const int PackBlocks = 2;
    private const int PackBytes = PackBlocks * SegmentMap.BlockBytes;
    private const int ChecksumBytes = 16;

    private static readonly BackupObjectCodec Codec = new(key: null);

    private static readonly byte[] StoredPack = [.. Codec.Encode(PackPath, CreatePackContent())];

    private enum Kind
    {
        /// <summary>The inventory, and the start record, the manifest and the index of one backup.</summary>
        Records,

        /// <summary>The Zstandard frame of a pack.</summary>
        CompressedPack,

        /// <summary>The header and one page of a bucket's backup, and the index of its data.</summary>
        BucketArchive,
    }

    public override string Name => "backups";

    /// <summary>A restore has a buffer for a whole segment.</summary>
    protected override long MaxAllocatedBytes => 2L * SegmentMap.Bytes;

    public override IEnumerable<byte[]> CreateSeeds()
    {
        StartRecord start = new()
        {
            Pool = "pool",
            Volume = "volume",
            VolumeId = Chain,
            Size = 1 << 20,
        };
        SegmentIndex index = new()
        {
            Packs =
            {
                new SegmentIndex.Types.Pack { Owner = Backup, Blocks = PackBlocks },
            },
            Extents =
            {
                new SegmentIndex.Types.Extent { Block = 1, Count = 1 },
                new SegmentIndex.Types.Extent
                {
                    Block = 5,
                    Count = 1,
                    PackBlock = 1,
                },
            },
        };
        Manifest manifest = SegmentObjects.Encode([SegmentObjects.From(0, Backup, index)]);
        Inventory finished = new() { Backups = { Backup }, Covered = { Backup } };
        Inventory running = new(finished) { Backups = { "00000002-0000000b" } };
        running.Unfinished.Add("00000002-0000000b", new StartRecord(start) { Parent = Backup });

        foreach (Inventory inventory in new[] { finished, running })
        {
            yield return new InputWriter()
                .AddChoice(Kind.Records)
                .AddMessage(inventory)
                .AddMessage(start)
                .AddMessage(manifest)
                .AddMessage(index)
                .ToArray();
        }

        yield return new InputWriter()
            .AddChoice(Kind.CompressedPack)
            .AddRest(StoredPack.AsSpan(..^ChecksumBytes))
            .ToArray();

        yield return CreateArchiveSeed(index);
    }

    protected override bool Parse(InputReader input)
    {
        Kind kind = input.ReadChoice<Kind>();
        if (kind == Kind.CompressedPack)
        {
            return DecodePack(input.ReadRest());
        }

        MemoryStore store = new();
        store.Objects[PackPath] = StoredPack;
        if (kind == Kind.BucketArchive)
        {
            return UseArchiveAsync(store, input).GetAwaiter().GetResult();
        }

        store.AddRecord($"backups/{Chain}/inventory", input.ReadMessage<Inventory>());
        store.AddRecord($"backups/{Chain}/{Backup}{ChainState.Start}", input.ReadMessage<StartRecord>());
        store.AddRecord($"backups/{Chain}/{Backup}{ChainState.Manifest}", input.ReadMessage<Manifest>());
        store.AddRecord($"data/{Chain}/{Backup}/{DataFile.GetIndexName(0)}", input.ReadMessage<SegmentIndex>());
        return UseRepositoryAsync(new BackupRepository(store, Codec)).GetAwaiter().GetResult();
    }

    private static byte[] CreateArchiveSeed(SegmentIndex index)
    {
        ArchiveHeader header = new()
        {
            Bucket = new() { Settings = new() },
            NextNumber = PageNumber + 1,
        };
        header.Pages.Add(new ArchiveHeader.Types.Page { FirstKey = "key", Number = PageNumber });
        header.Data.Add(new ArchiveHeader.Types.DataSegment { Bytes = PackBytes, LiveBytes = 100 });

        ArchivedVersion version = new() { Description = new VersionDescription { Attributes = new() } };
        version.Extents.Add(new ArchiveExtent { Offset = 10, Length = 100 });
        ArchivePage page = new();
        page.Keys.Add(new ArchivedKey { Key = "key", Versions = { version } });

        return new InputWriter()
            .AddChoice(Kind.BucketArchive)
            .AddMessage(header)
            .AddMessage(page)
            .AddMessage(index)
            .ToArray();
    }

    /// <returns>Whether the data of all versions was read.</returns>
    private static async Task<bool> UseArchiveAsync(MemoryStore store, InputReader input)
    {
        SegmentObjects header = store.AddSegment(ArchiveOptions.FirstHeaderNumber, input.ReadMessage<ArchiveHeader>());
        SegmentObjects page = store.AddSegment(PageNumber, input.ReadMessage<ArchivePage>());
        store.AddRecord($"data/{Chain}/{Backup}/{DataFile.GetIndexName(0)}", input.ReadMessage<SegmentIndex>());
        SegmentObjects data = new(0, Backup, Packs: []);

        ArchiveReader reader = new(new BackupChain(store, Codec, Chain), [data, page, header]);
        try
        {
            await reader.ReadHeaderAsync(CancellationToken.None);
            ArchivePage content = await reader.ReadPageAsync(PageNumber, CancellationToken.None);
            foreach (ArchivedVersion version in content.Keys.SelectMany(static key => key.Versions))
            {
                await RequireWholeDataAsync(reader, version);
            }

            return true;
        }
        catch (BackupException)
        {
            return false;
        }
    }

    private static async Task RequireWholeDataAsync(ArchiveReader reader, ArchivedVersion version)
    {
        await using Stream source = reader.Open(version);
        using MemoryStream copy = new();
        await source.CopyToAsync(copy);

        long expected = version.Extents.Sum(static extent => (long)extent.Length);
        Require(copy.Length == expected, "the data of a version is not as long as its extents");
    }

    /// <summary>Returns text with repetitions, so that its frame has Huffman-coded literals and sequences.</summary>
    private static byte[] CreatePackContent()
    {
        string text = string.Concat(Enumerable.Range(0, PackBytes).Select(static i => $"{i * i % 251} "));
        return Encoding.ASCII.GetBytes(text[..PackBytes]);
    }

    private static bool DecodePack(byte[] frame)
    {
        byte[] checksum = XxHash128.Hash([.. Encoding.UTF8.GetBytes(PackPath), .. frame]);
        byte[]? content = Codec.TryDecode(PackPath, [.. frame, .. checksum], PackBytes);
        Require(content is null || content.Length <= PackBytes, "the content is longer than its limit");
        return content is not null;
    }

    /// <returns>Whether a backup was restored.</returns>
    private static async Task<bool> UseRepositoryAsync(BackupRepository repository)
    {
        bool hasRestored = false;
        await foreach (BackupVerification verification in repository.VerifyAsync(ids: []))
        {
            // The backup of a bucket is not restored as a volume. Its content is the subject of another kind of input.
            if (verification.Backup.IsOfBucket)
            {
                continue;
            }

            bool isRestored = await TryRestoreAsync(repository, verification.Backup);
            Require(isRestored || verification.Problem.Length > 0, "a verified backup cannot be restored");
            hasRestored |= isRestored;
        }

        try
        {
            await repository.PlanAdoptionAsync();
            await repository.GetChain(Chain).CollectAsync(CancellationToken.None);
        }
        catch (BackupException)
        {
            // The collector refuses to work on damaged records.
        }

        return hasRestored;
    }

    private static async Task<bool> TryRestoreAsync(BackupRepository repository, BackupInfo backup)
    {
        try
        {
            long previousEnd = 0;
            await foreach (ExtentBatch batch in repository.CreateSource(backup).ListBatches(CancellationToken.None))
            {
                Require(batch.Offset >= previousEnd && batch.End <= backup.Size, "a restored extent is misplaced");
                previousEnd = batch.End;
            }

            return true;
        }
        catch (BackupException)
        {
            return false;
        }
    }

    private sealed class MemoryStore : IBackupStore
    {
        public ConcurrentDictionary<string, byte[]> Objects { get; } = [];

        public void AddRecord(string path, IMessage record) =>
            Objects[path] = [.. Codec.Encode(path, record.ToByteArray())];

        /// <summary>Stores a header or a page as a segment with one pack.</summary>
        public SegmentObjects AddSegment(long number, IMessage message)
        {
            using MemoryStream content = new();
            message.WriteDelimitedTo(content);
            int blocks = (int)(content.Length / SegmentMap.BlockBytes) + 1;
            content.SetLength(blocks * SegmentMap.BlockBytes);

            string path = $"data/{Chain}/{Backup}/{DataFile.GetPackName(number, 0)}";
            Objects[path] = [.. Codec.Encode(path, content.ToArray())];

            SegmentIndex index = new();
            index.Packs.Add(new SegmentIndex.Types.Pack { Owner = Backup, Blocks = blocks });
            index.Extents.Add(new SegmentIndex.Types.Extent { Count = blocks });
            AddRecord($"data/{Chain}/{Backup}/{DataFile.GetIndexName(number)}", index);
            return SegmentObjects.From(number, Backup, index);
        }

        public Task<byte[]?> ReadAsync(string path, CancellationToken token)
        {
            Require(!path.Contains("..", StringComparison.Ordinal), $"the path {path} leaves the target");
            return Task.FromResult(Objects.GetValueOrDefault(path));
        }

        public Task WriteAsync(string path, ArraySegment<byte> content, CancellationToken token)
        {
            Objects[path] = [.. content];
            return Task.CompletedTask;
        }

        public Task DeleteAsync(string path, CancellationToken token)
        {
            Require(!path.Contains("..", StringComparison.Ordinal), $"the path {path} leaves the target");
            Objects.TryRemove(path, out _);
            return Task.CompletedTask;
        }

        public Task<List<string>> ListAsync(string path, CancellationToken token)
        {
            IEnumerable<string> names = Objects
                .Keys.Where(key => key.StartsWith($"{path}/", StringComparison.Ordinal))
                .Select(key => key[(path.Length + 1)..].Split('/')[0]);
            return Task.FromResult(names.Distinct().Order(StringComparer.Ordinal).ToList());
        }

        public void Dispose() { }
    }
}
