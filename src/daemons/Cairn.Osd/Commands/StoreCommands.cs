using System.CommandLine;
using System.Globalization;
using Cairn.Configuration;
using Cairn.Linux;
using Cairn.Maps;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;
using Cairn.Osd.Maps;
using Cairn.Pg;
using Cairn.Pg.Hosting;
using Cairn.Security;
using Cairn.Store.Tools;
using Google.Protobuf;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Osd.Commands;

/// <summary><c>cairn-osd store ...</c>: inspects and repairs the store of a stopped OSD.</summary>
internal static class StoreCommands
{
    private static readonly Option<string?> PgOption = new("--pg")
    {
        Description = "PG ID, such as 1.2f, or 1.2fs3 for shard 3.",
    };
    private const string ListHint =
        "'cairn-osd store list-pgs' shows the IDs, which include the shard if a pool is erasure-coded";

    private static readonly Argument<string> PgArgument = new("pg")
    {
        Description = "PG ID, such as 1.2f, or 1.2fs3 for shard 3.",
    };
    private static readonly Argument<string> FileArgument = new("file")
    {
        Description = "File path, or - for standard input or output.",
    };

    /// <param name="config">Returns the OSD's configuration for a parsed command line.</param>
    /// <param name="guard">Runs a command, and converts its exceptions into an error message and an exit code.</param>
    public static Command Create(
        IEnumerable<Option> common,
        Func<ParseResult, CairnConfig> config,
        Func<Func<Task<int>>, Task<int>> guard
    )
    {
        Func<ParseResult, string> directory = parsed => config(parsed).GetText("osd_data");
        var store = new Command("store", "Inspect and repair the store of a stopped OSD.");
        Option<string?> objectName = new("--object") { Description = "Object in the PG, as NAME or NAMESPACE/NAME." };
        Option<bool> wal = new("--wal") { Description = "Dump the transactions in the write-ahead log." };
        Option<int> bytes = new("--bytes")
        {
            Description = "Size of each write in bytes.",
            DefaultValueFactory = static _ => 4096,
        };
        Option<int> writers = new("--writers")
        {
            Description = "Number of concurrent writes.",
            DefaultValueFactory = static _ => 16,
        };
        Option<int> seconds = new("--seconds")
        {
            Description = "Duration in seconds.",
            DefaultValueFactory = static _ => 10,
        };
        Option<bool> truncate = new("--truncate-wal")
        {
            Description = "Truncate a corrupt write-ahead log at the point of corruption.",
        };
        Option<bool> confirm = new("--yes-i-really-mean-it")
        {
            Description =
                "Confirm that data may be lost. Without this option, the command only reports what would be lost.",
        };
        Option<bool> force = new("--force")
        {
            Description = "Proceed even if PGs may still need this OSD. Their other replicas may then lose writes too.",
        };
        Add(
            new Command(
                "fsck",
                "Check the store for errors. Makes no changes other than deleting orphaned files, as a normal startup does."
            ),
            (parsed, _) => Task.FromResult(RunFsck(directory(parsed)))
        );
        Add(new Command("list-pgs", "List the PGs in the store."), (parsed, stopping) =>
            ListPgsAsync(directory(parsed), stopping)
        );
        Add(
            new Command("dump", "Dump a PG and its log, an object, or the write-ahead log as JSON.")
            {
                PgOption,
                objectName,
                wal,
            },
            (parsed, stopping) =>
                DumpAsync(
                    directory(parsed),
                    parsed.GetValue(PgOption),
                    parsed.GetValue(objectName),
                    parsed.GetValue(wal),
                    stopping
                )
        );
        Add(
            new Command(
                "get-osdmap",
                "Write the OSD's latest map to a file, for use with 'cairn-mon rebuild --map FILE'."
            )
            {
                FileArgument,
            },
            (parsed, stopping) => ExportMapsAsync(directory(parsed), GetFile(parsed), stopping)
        );
        Add(new Command("export", "Export a PG to a file.") { PgArgument, FileArgument }, (parsed, stopping) =>
            ExportAsync(directory(parsed), ParsePg(parsed.GetRequiredValue(PgArgument)), GetFile(parsed), stopping)
        );
        Add(
            new Command("import", "Import a PG from an export file. The PG must not exist in the store.")
            {
                FileArgument,
            },
            (parsed, stopping) => ImportAsync(directory(parsed), GetFile(parsed), stopping)
        );
        Add(
            new Command(
                "remove-pg",
                "Remove this OSD's replica of a PG. The cluster rebuilds it from the other replicas."
            )
            {
                PgArgument,
                confirm,
                force,
            },
            (parsed, stopping) =>
                RemovePgAsync(
                    config(parsed),
                    ParsePg(parsed.GetRequiredValue(PgArgument)),
                    parsed.GetValue(confirm),
                    parsed.GetValue(force),
                    stopping
                )
        );
        Add(
            new Command("bench", "Benchmark durable writes. Existing data is not modified.")
            {
                bytes,
                writers,
                seconds,
            },
            (parsed, stopping) =>
                BenchAsync(
                    directory(parsed),
                    parsed.GetValue(bytes),
                    parsed.GetValue(writers),
                    parsed.GetValue(seconds),
                    stopping
                )
        );
        Add(
            new Command("repair", "Repair a store whose write-ahead log is corrupt.") { truncate, confirm, force },
            (parsed, stopping) =>
                RepairAsync(
                    config(parsed),
                    parsed.GetValue(truncate),
                    parsed.GetValue(confirm),
                    parsed.GetValue(force),
                    stopping
                )
        );
        return store;

        void Add(Command command, Func<ParseResult, CancellationToken, Task<int>> run)
        {
            foreach (Option option in common)
            {
                command.Options.Add(option);
            }

            command.SetAction(
                (parsed, stopping) => guard(() => TranslateErrorsAsync(command, () => run(parsed, stopping)))
            );
            store.Subcommands.Add(command);
        }
    }

    private static async Task<int> TranslateErrorsAsync(Command command, Func<Task<int>> run)
    {
        try
        {
            return await run();
        }
        catch (OperationCanceledException)
        {
            // A signal is a success only for the daemon.
            throw new OsdStartException(
                ErrorCode.Interrupted,
                $"'store {command.Name}' was interrupted before it completed"
            );
        }
        catch (MalformedDataException e)
        {
            throw new OsdStartException(ErrorCode.FileCorrupt, e.Message);
        }
    }

    private static string GetFile(ParseResult parsed) =>
        KernelPath.ResolveParents(parsed.GetRequiredValue(FileArgument));

    private static int RunFsck(string directory)
    {
        FsckReport report = StoreTool.Fsck(directory);
        foreach (string error in report.Errors)
        {
            Console.Error.WriteLine($"error: {error}");
        }

        foreach (string note in report.Notes)
        {
            Console.WriteLine($"note: {note}");
        }

        Console.WriteLine(
            $"{report.Collections} PG(s), {report.Objects} object(s), {report.DataBytes} bytes of data; "
                + $"{report.BytesVerified} bytes verified; {report.Errors.Count} error(s)"
        );
        return report.IsClean ? 0 : 1;
    }

    private static async Task<int> ListPgsAsync(string directory, CancellationToken stopping)
    {
        foreach (
            PgId pg in (await StoreTool.ListPgsAsync(directory, stopping)).Where(static pg =>
                pg != PersistentMapStore.MetaCollection
            )
        )
        {
            Console.WriteLine(pg);
        }

        return 0;
    }

    private static async Task<int> DumpAsync(
        string directory,
        string? pgText,
        string? objectName,
        bool wal,
        CancellationToken stopping
    )
    {
        await using Stream output = Console.OpenStandardOutput();
        if (wal)
        {
            StoreTool.DumpWal(directory, output);
            return 0;
        }

        PgId pg = ParsePg(
            pgText
                ?? throw new ConfigException(
                    ErrorCode.InvalidArgument,
                    "nothing to dump; specify --pg PG, --pg PG --object NAME, or --wal"
                )
        );
        if (objectName is null)
        {
            return await StoreTool.DumpPgAsync(directory, pg, output, PgJsonWriter.Write, stopping)
                ? 0
                : throw new OsdStartException(
                    ErrorCode.PgNotFound,
                    $"pg {pg} does not exist in {directory}; {ListHint}"
                );
        }

        int slash = objectName.IndexOf('/', StringComparison.Ordinal);
        var id =
            slash < 0
                ? new ObjectId(pg.Pool, "", objectName)
                : new ObjectId(pg.Pool, objectName[..slash], objectName[(slash + 1)..]);
        return StoreTool.DumpObject(directory, pg, id, output)
            ? 0
            : throw new OsdStartException(
                ErrorCode.ObjectNotFound,
                $"object {id} does not exist in pg {pg} in {directory}"
            );
    }

    private static async Task<int> ExportMapsAsync(string directory, string file, CancellationToken stopping)
    {
        MapUpdate maps = await StoreTool.ReadDaemonMetadataAsync(directory, PersistentMapStore.ReadAll, stopping)
            ?? throw new OsdStartException(ErrorCode.NotFound, $"the store in {directory} contains no OSD map");
        await using Stream output =
            file == "-" ? Console.OpenStandardOutput() : new FileStream(file, FileMode.CreateNew);
        await output.WriteAsync(maps.ToByteArray(), stopping);
        await Console.Error.WriteLineAsync($"exported OSD maps up to e{maps.LastEpoch}");
        return 0;
    }

    private static async Task<int> ExportAsync(string directory, PgId pg, string file, CancellationToken stopping)
    {
        if (
            await StoreTool.ReadDaemonMetadataAsync(
                directory,
                s => s.ListCollections().Contains(pg) && IsIncomplete(s, pg),
                stopping
            )
        )
        {
            throw new OsdStartException(
                ErrorCode.PgNotFound,
                $"pg {pg} is left over from an interrupted split or import; after a split, its objects are still in its parent"
            );
        }

        await using Stream output =
            file == "-" ? Console.OpenStandardOutput() : new FileStream(file, FileMode.CreateNew);
        long objects = await TranslatePgErrorAsync(
            StoreTool.ExportPgAsync(directory, pg, output, stopping),
            ErrorCode.PgNotFound
        );
        await Console.Error.WriteLineAsync($"exported pg {pg} ({objects} object(s))");
        return 0;
    }

    private static async Task<int> ImportAsync(string directory, string file, CancellationToken stopping)
    {
        await using Stream input = file == "-" ? Console.OpenStandardInput() : File.OpenRead(file);
        PgId pg = await TranslatePgErrorAsync(
            StoreTool.ImportPgAsync(directory, input, stopping, ThrowIfOverlaps),
            ErrorCode.AlreadyExists
        );
        Console.WriteLine($"imported pg {pg}");
        return 0;
    }

    private static void ThrowIfOverlaps(IObjectCatalog store, PgId pg, SetMeta meta)
    {
        if (StoredPgIndex.FindOverlap(store, pg, meta) is { } other)
        {
            throw new OsdStartException(
                ErrorCode.AlreadyExists,
                $"pg {pg} overlaps pg {other} in this store, because only one of them has been split; "
                    + "import it into an OSD that has no such PG, for example a new one with weight 0"
            );
        }
    }

    /// <summary>
    /// The empty children of an interrupted split are recognized by their parent, so they must not outlive it.
    /// </summary>
    private static bool IsIncomplete(IObjectCatalog store, PgId pg) => PlacementGroup.GetStoredEpoch(store, pg) is null;

    private static async Task<int> RemovePgAsync(
        CairnConfig config,
        PgId pg,
        bool confirmed,
        bool force,
        CancellationToken stopping
    )
    {
        string directory = config.GetText("osd_data");
        if (!confirmed)
        {
            throw new OsdStartException(
                ErrorCode.ConfirmationRequired,
                $"removing pg {pg} permanently discards any writes stored only on this OSD; consider exporting it first, "
                    + "and pass --yes-i-really-mean-it to proceed"
            );
        }

        if (!force)
        {
            await ThrowIfUnsafeToDiscardAsync(config, stopping);
        }

        if (
            pg == PersistentMapStore.MetaCollection
            || !await StoreTool.RemovePgAsync(directory, pg, IsIncomplete, stopping)
        )
        {
            throw new OsdStartException(ErrorCode.PgNotFound, $"pg {pg} does not exist in {directory}; {ListHint}");
        }

        Console.WriteLine($"removed pg {pg}");
        return 0;
    }

    private static async Task<int> BenchAsync(
        string directory,
        int bytes,
        int writers,
        int seconds,
        CancellationToken stopping
    )
    {
        if (bytes is < 1 or > 4 << 20 || writers is < 1 or > 1024 || seconds is < 1 or > 3600)
        {
            throw new ConfigException(
                ErrorCode.InvalidArgument,
                "--bytes must be between 1 and 4194304, --writers between 1 and 1024, and --seconds between 1 and 3600"
            );
        }

        StoreBenchResult result = await TranslatePgErrorAsync(
            StoreTool.BenchAsync(directory, bytes, writers, TimeSpan.FromSeconds(seconds), stopping),
            ErrorCode.AlreadyExists
        );
        Console.WriteLine(
            string.Create(
                CultureInfo.InvariantCulture,
                $"{result.Writes} durable writes of {bytes} bytes in {result.Elapsed.TotalSeconds:F1} s, queue depth {result.Writers}: "
                    + $"{result.Writes / result.Elapsed.TotalSeconds:F0} IOPS, {result.Bytes / result.Elapsed.TotalSeconds / 1e6:F1} MB/s, "
                    + $"median {result.Median.TotalMicroseconds:F0} us, p99 {result.Percentile99.TotalMicroseconds:F0} us"
            )
        );
        return 0;
    }

    private static async Task<int> RepairAsync(
        CairnConfig config,
        bool truncate,
        bool confirmed,
        bool force,
        CancellationToken stopping
    )
    {
        string directory = config.GetText("osd_data");
        if (!truncate)
        {
            throw new ConfigException(ErrorCode.InvalidArgument, "no repair action specified; use --truncate-wal");
        }

        WalCorruption corruption = StoreTool.FindWalCorruption(directory);
        if (corruption.Description is null)
        {
            Console.WriteLine("the write-ahead log is intact; nothing to do");
            return 0;
        }

        string loss =
            $"{corruption.Description}; transactions {corruption.FirstLost} to {corruption.LastLost}, "
            + "including some acknowledged to clients, would be lost on this OSD";
        if (!confirmed)
        {
            throw new OsdStartException(
                ErrorCode.ConfirmationRequired,
                $"{loss}. It is safer to remove this OSD and let the cluster recover its data; "
                    + "pass --yes-i-really-mean-it to proceed anyway"
            );
        }

        if (!force)
        {
            await ThrowIfUnsafeToDiscardAsync(config, stopping);
        }

        StoreTool.TruncateWal(directory);
        Console.WriteLine(
            $"truncated the WAL ({corruption.Description}): discarded transactions {corruption.FirstLost} to {corruption.LastLost}"
        );
        return 0;
    }

    internal static async Task ThrowIfUnsafeToDiscardAsync(CairnConfig config, CancellationToken stopping)
    {
        const string ForceHint = "With --force, the other replicas may discard acknowledged writes too";
        int id = int.Parse(config.Entity.Id, CultureInfo.InvariantCulture);
        SafetyRequest request = new()
        {
            Kind = SafetyCheckKind.Destroy,
            Discard = true,
            Osds = { id },
        };
        SafetyReply reply;
        try
        {
            using EntityIdentity identity = EntityIdentity.Load(
                config.TlsDirectory,
                config.Entity,
                config.GetText("osd_data")
            );
            await using MonitorSession monitors = new(config, identity, NullLogger.Instance);
            reply = await monitors.CallAsync((m, call) => m.AskSafetyAsync(request, call), stopping);
        }
        catch (MonitorException e)
        {
            throw new OsdStartException(
                ErrorCode.PgUnavailable,
                $"cannot check whether the PGs are active without {config.Entity}: {e.Message}. {ForceHint}"
            );
        }

        if (!reply.Safe)
        {
            throw new OsdStartException(
                ErrorCode.PgUnavailable,
                $"{reply.Reason}; start any other OSDs that are down, wait until all PGs have recovered, and retry. "
                    + $"If that is impossible, copy the disk first. {ForceHint}"
            );
        }
    }

    /// <summary>
    /// The store tool rejects a missing or existing PG with an <see cref="ArgumentException"/> that names no parameter.
    /// </summary>
    private static async Task<T> TranslatePgErrorAsync<T>(Task<T> operation, ErrorCode code)
    {
        try
        {
            return await operation;
        }
        catch (ArgumentException e) when (e.ParamName is null)
        {
            throw new OsdStartException(code, e.Message);
        }
    }

    private static PgId ParsePg(string text) =>
        PgId.TryParseWithShard(text, out PgId pg)
            ? pg
            : throw new ConfigException(
                ErrorCode.InvalidArgument,
                $"invalid PG ID '{text}': expected POOL-ID.PG-NUMBER, such as 1.2f"
            );
}
