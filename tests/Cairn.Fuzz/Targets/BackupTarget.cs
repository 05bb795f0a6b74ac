using System.Collections.Concurrent;
using System.IO.Hashing;
using System.Text;
using Cairn.Backups;
using Cairn.Backups.Format;
using Cairn.Backups.Records;
using Cairn.Backups.Stores;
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
    }

    protected override bool Parse(InputReader input)
    {
        if (input.ReadChoice<Kind>() == Kind.CompressedPack)
        {
            return DecodePack(input.ReadRest());
        }

        MemoryStore store = new();
        store.Objects[PackPath] = StoredPack;
        store.AddRecord($"backups/{Chain}/inventory", input.ReadMessage<Inventory>());
        store.AddRecord($"backups/{Chain}/{Backup}{ChainState.Start}", input.ReadMessage<StartRecord>());
        store.AddRecord($"backups/{Chain}/{Backup}{ChainState.Manifest}", input.ReadMessage<Manifest>());
        store.AddRecord($"data/{Chain}/{Backup}/{DataFile.GetIndexName(0)}", input.ReadMessage<SegmentIndex>());
        return UseRepositoryAsync(new BackupRepository(store, Codec)).GetAwaiter().GetResult();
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
