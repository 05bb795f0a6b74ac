using System.CommandLine;
using System.Globalization;
using Cairn.Common;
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
    private const string ListHint =
        "'cairn-osd store list-pgs' shows the IDs, which include the shard if a pool is erasure-coded";

    private const string RemovalForceHint =
        "With --force, the PG stays incomplete until another replica with its latest writes is up";

    internal const string TruncationForceHint = "With --force, the other replicas may discard acknowledged writes too";

    private const int MaxBenchBytes = 4 << 20;
    private const int MaxBenchWriters = 1024;
    private const int MaxBenchSeconds = 3600;

    private static readonly Option<string?> PgOption = new("--pg")
    {
        Description = "PG ID, such as 1.2f, or 1.2fs3 for shard 3.",
    };

    private static readonly Argument<string> PgArgument = new("pg")
    {
        Description = "PG ID, such as 1.2f, or 1.2fs3 for shard 3.",
    };

    private static readonly Argument<string> FileArgument = new("file")
    {
        Description = "File path, or - for standard input or output.",
    };

    private static readonly Option<string?> ObjectOption = new("--object")
    {
        Description = "Object in the PG, as NAME or NAMESPACE/NAME.",
    };

    private static readonly Option<bool> WalOption = new("--wal")
    {
        Description = "Dump the transactions in the write-ahead log.",
    };

    private static readonly Option<int> BytesOption = new("--bytes")
    {
        Description = "Size of each write in bytes.",
        DefaultValueFactory = static _ => 4096,
    };

    private static readonly Option<int> WritersOption = new("--writers")
    {
        Description = "Number of concurrent writes.",
        DefaultValueFactory = static _ => 16,
    };

    private static readonly Option<int> SecondsOption = new("--seconds")
    {
        Description = "Duration in seconds.",
        DefaultValueFactory = static _ => 10,
    };

    private static readonly Option<bool> TruncateOption = new("--truncate-wal")
    {
        Description = "Truncate a corrupt write-ahead log at the point of corruption.",
    };

    private static readonly Option<bool> ConfirmOption = new("--yes-i-really-mean-it")
    {
        Description =
            "Confirm that data may be lost. Without this option, the command only reports what would be lost.",
    };

    private static readonly Option<bool> ForceOption = new("--force")
    {
        Description = "Proceed even if PGs may still need this OSD. That can lose acknowledged writes.",
    };

    /// <summary>Runs a subcommand and returns its exit code.</summary>
    /// <typeparam name="TTarget">The configuration of an OSD, or the location of a store.</typeparam>
    private delegate Task<int> Handler<in TTarget>(TTarget target, ParseResult parsed, CancellationToken stopping);

    /// <summary>Creates the "store" command with its subcommands.</summary>
    /// <param name="id">The option that selects the OSD whose store is to be changed.</param>
    /// <param name="common">The options that locate the configuration.</param>
    /// <param name="config">Returns the OSD's configuration for a parsed command line.</param>
    /// <param name="runWithErrorHandling">Runs a command, and turns exceptions into a message and an exit code.</param>
    public static Command Create(
        Option id,
        IEnumerable<Option> common,
        Func<ParseResult, CairnConfig> config,
        Func<Func<Task<int>>, Task<int>> runWithErrorHandling
    )
    {
        var store = new Command("store", "Inspect and repair the store of a stopped OSD.");

        foreach (Inspection inspection in CreateInspectionCommands())
        {
            Add(inspection.Command, StoreSelector.Options, (parsed, stopping) =>
                InspectAsync(inspection, parsed, stopping)
            );
        }

        foreach (Subcommand subcommand in CreateMaintenanceCommands())
        {
            Add(subcommand.Command, [id], (parsed, stopping) => subcommand.Run(config(parsed), parsed, stopping));
        }

        return store;

        void Add(Command command, IEnumerable<Option> selectors, Func<ParseResult, CancellationToken, Task<int>> run)
        {
            foreach (Option option in selectors.Concat(common))
            {
                command.Options.Add(option);
            }

            // The inner layer converts cancellation and corrupt data to errors that runWithErrorHandling then reports.
            command.SetAction(
                (parsed, stopping) =>
                    runWithErrorHandling(() => TranslateErrorsAsync(command, () => run(parsed, stopping)))
            );
            store.Subcommands.Add(command);
        }
    }

    private static async Task<int> InspectAsync(Inspection inspection, ParseResult parsed, CancellationToken stopping)
    {
        using StoreLocation store = StoreSelector.Select(parsed);
        return await inspection.Run(store, parsed, stopping);
    }

    /// <summary>Creates the subcommands that check the store or copy data out of it.</summary>
    private static IEnumerable<Inspection> CreateInspectionCommands()
    {
        Command fsck = new(
            "fsck",
            "Check the store for errors. Makes no changes other than deleting orphaned files, as a normal startup does."
        );
        yield return new Inspection(fsck, static (store, _, _) => Task.FromResult(RunFsck(store)));

        Command listPgs = new("list-pgs", "List the PGs in the store.");
        yield return new Inspection(listPgs, static (store, _, stopping) => ListPgsAsync(store, stopping));

        Command dump = new("dump", "Dump a PG and its log, an object, or the write-ahead log as JSON.")
        {
            PgOption,
            ObjectOption,
            WalOption,
        };
        yield return new Inspection(dump, DumpAsync);

        Command getOsdMap = new(
            "get-osdmap",
            "Write the OSD's latest map to a file, for use with 'cairn-mon rebuild --map FILE'."
        )
        {
            FileArgument,
        };
        yield return new Inspection(getOsdMap, ExportMapsAsync);

        Command export = new("export", "Export a PG to a file.") { PgArgument, FileArgument };
        yield return new Inspection(export, ExportAsync);
    }

    /// <summary>Creates the subcommands that write to the store.</summary>
    private static IEnumerable<Subcommand> CreateMaintenanceCommands()
    {
        Command import = new("import", "Import a PG from an export file. The store must have no objects of that PG.")
        {
            FileArgument,
        };
        yield return new Subcommand(import, ImportAsync);

        Command removePg = new(
            "remove-pg",
            "Remove this OSD's replica of a PG. The cluster rebuilds it from the other replicas."
        )
        {
            PgArgument,
            ConfirmOption,
            ForceOption,
        };
        yield return new Subcommand(removePg, RemovePgAsync);

        Command bench = new("bench", "Benchmark durable writes. Existing data is not modified.")
        {
            BytesOption,
            WritersOption,
            SecondsOption,
        };
        yield return new Subcommand(bench, BenchAsync);

        Command repair = new("repair", "Repair a store whose write-ahead log is corrupt.")
        {
            TruncateOption,
            ConfirmOption,
            ForceOption,
        };
        yield return new Subcommand(repair, RepairAsync);
    }

    private static async Task<int> TranslateErrorsAsync(Command command, Func<Task<int>> run)
    {
        try
        {
            return await run();
        }
        catch (OperationCanceledException)
        {
            // The error handler would report a cancellation as success, which is right only for the daemon.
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

    private static int RunFsck(StoreLocation store)
    {
        FsckReport report = StoreTool.Fsck(store.DataDirectory);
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

    private static async Task<int> ListPgsAsync(StoreLocation store, CancellationToken stopping)
    {
        IReadOnlyList<PgId> collections = await StoreTool.ListPgsAsync(store.DataDirectory, stopping);
        foreach (PgId pg in collections)
        {
            if (pg != PersistentMapStore.MetaCollection)
            {
                Console.WriteLine(pg);
            }
        }

        return 0;
    }

    /// <summary>Writes the WAL, one object or one PG to standard output as JSON, depending on the options.</summary>
    private static async Task<int> DumpAsync(StoreLocation store, ParseResult parsed, CancellationToken stopping)
    {
        string directory = store.DataDirectory;
        string? pgText = parsed.GetValue(PgOption);
        string? objectName = parsed.GetValue(ObjectOption);

        await using Stream output = Console.OpenStandardOutput();
        if (parsed.GetValue(WalOption))
        {
            StoreTool.DumpWal(directory, output);
            return 0;
        }

        if (pgText is null)
        {
            throw new ConfigException(
                ErrorCode.InvalidArgument,
                "nothing to dump; specify --pg PG, --pg PG --object NAME, or --wal"
            );
        }

        PgId pg = ParsePg(pgText);
        if (objectName is not null)
        {
            DumpObject(store, pg, objectName, output);
            return 0;
        }

        bool exists = await StoreTool.DumpPgAsync(directory, pg, output, PgJsonWriter.Write, stopping);
        if (!exists)
        {
            throw CreatePgNotFoundError(pg, store.Name);
        }

        return 0;
    }

    private static void DumpObject(StoreLocation store, PgId pg, string objectName, Stream output)
    {
        ObjectId id = ParseObject(pg.Pool, objectName);
        bool exists = StoreTool.DumpObject(store.DataDirectory, pg, id, output);
        if (!exists)
        {
            throw new OsdStartException(
                ErrorCode.ObjectNotFound,
                $"object {id} does not exist in pg {pg} in {store.Name}"
            );
        }
    }

    private static async Task<int> ExportMapsAsync(StoreLocation store, ParseResult parsed, CancellationToken stopping)
    {
        string directory = store.DataDirectory;
        string file = GetFile(parsed);

        MapUpdate? maps = await StoreTool.ReadDaemonMetadataAsync(directory, PersistentMapStore.ReadAll, stopping);
        if (maps is null)
        {
            throw new OsdStartException(ErrorCode.NotFound, $"the store in {store.Name} contains no OSD map");
        }

        await using Stream output = CreateOutput(file);
        await output.WriteAsync(maps.ToByteArray(), stopping);
        await Console.Error.WriteLineAsync($"exported OSD maps up to e{maps.LastEpoch}");
        return 0;
    }

    /// <summary>Writes a PG to a file, unless the PG is left over from an interrupted split or import.</summary>
    private static async Task<int> ExportAsync(StoreLocation store, ParseResult parsed, CancellationToken stopping)
    {
        string directory = store.DataDirectory;
        PgId pg = ParsePg(parsed.GetRequiredValue(PgArgument));
        string file = GetFile(parsed);

        await ThrowIfIncompleteAsync(directory, pg, stopping);

        await using Stream output = CreateOutput(file);
        Task<long> exporting = StoreTool.ExportPgAsync(directory, pg, output, stopping);
        long objects = await TranslatePgErrorAsync(exporting, ErrorCode.PgNotFound);
        await Console.Error.WriteLineAsync($"exported pg {pg} ({objects} object(s))");
        return 0;
    }

    private static async Task ThrowIfIncompleteAsync(string directory, PgId pg, CancellationToken stopping)
    {
        bool isIncomplete = await StoreTool.ReadDaemonMetadataAsync(
            directory,
            store => store.ListCollections().Contains(pg) && IsIncomplete(store, pg),
            stopping
        );
        if (isIncomplete)
        {
            throw new OsdStartException(
                ErrorCode.PgNotFound,
                $"pg {pg} is left over from an interrupted split or import; "
                    + "after a split, its objects are still in its parent"
            );
        }
    }

    private static async Task<int> ImportAsync(CairnConfig config, ParseResult parsed, CancellationToken stopping)
    {
        string directory = GetDataDirectory(config);
        string file = GetFile(parsed);

        await using Stream input = file == "-" ? Console.OpenStandardInput() : File.OpenRead(file);
        Task<PgId> importing = StoreTool.ImportPgAsync(directory, input, stopping, CheckImport, GetPlaceholder);
        PgId pg = await TranslatePgErrorAsync(importing, ErrorCode.AlreadyExists);
        Console.WriteLine($"imported pg {pg}");
        return 0;
    }

    private static StoreTransaction? GetPlaceholder(IObjectCatalog store, PgId pg) =>
        EmptiedCopy.IsPlaceholder(store, pg) ? EmptiedCopy.CreateMetadata(store, pg) : null;

    private static void CheckImport(IObjectCatalog store, PgId pg, StoreTransaction metadata)
    {
        foreach (SetMeta meta in metadata.Ops.OfType<SetMeta>())
        {
            ThrowIfOverlaps(store, pg, meta);
        }

        if (EmptiedCopy.IsNewerThan(store, pg, metadata))
        {
            throw new OsdStartException(
                ErrorCode.AlreadyExists,
                $"this OSD has had later writes to pg {pg} than the export, which would hide their loss; "
                    + "import it into another OSD, for example a new one with weight 0"
            );
        }
    }

    private static void ThrowIfOverlaps(IObjectCatalog store, PgId pg, SetMeta meta)
    {
        PgId? other = StoredPgIndex.FindOverlap(store, pg, meta);
        if (other is not null)
        {
            throw new OsdStartException(
                ErrorCode.AlreadyExists,
                $"pg {pg} overlaps pg {other} in this store, because only one of them has been split; "
                    + "import it into an OSD that has no such PG, for example a new one with weight 0"
            );
        }
    }

    /// <summary>
    /// Whether a PG is left over from an interrupted split or import. The empty children of an interrupted split are
    /// recognized by their parent, so they must not outlive it.
    /// </summary>
    private static bool IsIncomplete(IObjectCatalog store, PgId pg) => PlacementGroup.GetStoredEpoch(store, pg) is null;

    /// <summary>
    /// Removes a PG from the store. This needs confirmation and, unless it is forced, a check with the monitors that no
    /// PG depends on this OSD.
    /// </summary>
    private static async Task<int> RemovePgAsync(CairnConfig config, ParseResult parsed, CancellationToken stopping)
    {
        PgId pg = ParsePg(parsed.GetRequiredValue(PgArgument));
        string directory = GetDataDirectory(config);
        if (!parsed.GetValue(ConfirmOption))
        {
            throw new OsdStartException(
                ErrorCode.ConfirmationRequired,
                $"removing pg {pg} permanently discards any writes stored only on this OSD; "
                    + "consider exporting it first, and pass --yes-i-really-mean-it to proceed"
            );
        }

        bool isForced = parsed.GetValue(ForceOption);
        if (!isForced)
        {
            await ThrowIfUnsafeToDiscardAsync(config, RemovalForceHint, stopping);
        }

        // This collection holds the OSD's maps. It is not a PG, and must not be removed.
        if (pg == PersistentMapStore.MetaCollection)
        {
            throw CreatePgNotFoundError(pg, directory);
        }

        // This also removes the pool's incomplete PGs, which an interrupted split or import has left behind. Those of a
        // split are recognized only by their parent, so they must not outlive it.
        bool wasRemoved = await StoreTool.RemovePgAsync(directory, pg, IsIncomplete, GetRemains, stopping);
        if (!wasRemoved)
        {
            throw CreatePgNotFoundError(pg, directory);
        }

        Console.WriteLine($"removed pg {pg}");
        return 0;

        StoreTransaction GetRemains(IObjectCatalog store, PgId removed) =>
            isForced ? RecordHistory(store, removed) : new StoreTransaction();
    }

    /// <summary>Returns the metadata that shows peering which writes the PG had on this OSD.</summary>
    private static StoreTransaction RecordHistory(IObjectCatalog store, PgId pg)
    {
        try
        {
            return EmptiedCopy.CreateMetadata(store, pg);
        }
        catch (Exception e) when (e is MalformedDataException or InvariantException)
        {
            throw new OsdStartException(
                ErrorCode.FileCorrupt,
                $"the history of pg {pg} is unreadable ({e.Message}), so nothing would show which writes its removal "
                    + "loses; remove it without --force once all PGs are active, or export the other PGs, "
                    + "and mark this OSD lost"
            );
        }
    }

    /// <summary>Measures durable writes to the store, and prints the result.</summary>
    private static async Task<int> BenchAsync(CairnConfig config, ParseResult parsed, CancellationToken stopping)
    {
        string directory = GetDataDirectory(config);
        int bytes = parsed.GetValue(BytesOption);
        int writers = parsed.GetValue(WritersOption);
        int seconds = parsed.GetValue(SecondsOption);

        ValidateBenchOptions(bytes, writers, seconds);

        TimeSpan duration = TimeSpan.FromSeconds(seconds);
        Task<StoreBenchResult> running = StoreTool.BenchAsync(directory, bytes, writers, duration, stopping);
        StoreBenchResult result = await TranslatePgErrorAsync(running, ErrorCode.AlreadyExists);
        Console.WriteLine(FormatBenchResult(result, bytes));
        return 0;
    }

    private static void ValidateBenchOptions(int bytes, int writers, int seconds)
    {
        bool isValidSize = bytes is >= 1 and <= MaxBenchBytes;
        bool isValidConcurrency = writers is >= 1 and <= MaxBenchWriters;
        bool isValidDuration = seconds is >= 1 and <= MaxBenchSeconds;
        if (!isValidSize || !isValidConcurrency || !isValidDuration)
        {
            throw new ConfigException(
                ErrorCode.InvalidArgument,
                $"--bytes must be between 1 and {MaxBenchBytes}, --writers between 1 and {MaxBenchWriters}, "
                    + $"and --seconds between 1 and {MaxBenchSeconds}"
            );
        }
    }

    private static string FormatBenchResult(StoreBenchResult result, int bytesPerWrite)
    {
        double seconds = result.Elapsed.TotalSeconds;
        double iops = result.Writes / seconds;
        double megabytesPerSecond = result.Bytes / seconds / 1e6;
        return string.Create(
            CultureInfo.InvariantCulture,
            $"{result.Writes} durable writes of {bytesPerWrite} bytes in {seconds:F1} s, "
                + $"queue depth {result.Writers}: {iops:F0} IOPS, {megabytesPerSecond:F1} MB/s, "
                + $"median {result.Median.TotalMicroseconds:F0} us, p99 {result.Percentile99.TotalMicroseconds:F0} us"
        );
    }

    /// <summary>
    /// Truncates a corrupt WAL at the point of corruption. This loses transactions, so it needs confirmation and,
    /// unless it is forced, a check with the monitors that no PG depends on this OSD.
    /// </summary>
    private static async Task<int> RepairAsync(CairnConfig config, ParseResult parsed, CancellationToken stopping)
    {
        string directory = GetDataDirectory(config);
        if (!parsed.GetValue(TruncateOption))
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
        if (!parsed.GetValue(ConfirmOption))
        {
            throw new OsdStartException(
                ErrorCode.ConfirmationRequired,
                $"{loss}. It is safer to remove this OSD and let the cluster recover its data; "
                    + "pass --yes-i-really-mean-it to proceed anyway"
            );
        }

        if (!parsed.GetValue(ForceOption))
        {
            await ThrowIfUnsafeToDiscardAsync(config, TruncationForceHint, stopping);
        }

        StoreTool.TruncateWal(directory);
        Console.WriteLine(
            $"truncated the WAL ({corruption.Description}): "
                + $"discarded transactions {corruption.FirstLost} to {corruption.LastLost}"
        );
        return 0;
    }

    /// <summary>
    /// Asks the monitors whether the PGs can do without this OSD's data, and throws unless they confirm it.
    /// </summary>
    internal static async Task ThrowIfUnsafeToDiscardAsync(
        CairnConfig config,
        string forceHint,
        CancellationToken stopping
    )
    {
        SafetyReply reply;
        try
        {
            reply = await AskIfSafeToDiscardAsync(config, stopping);
        }
        catch (MonitorException e)
        {
            throw new OsdStartException(
                ErrorCode.PgUnavailable,
                $"cannot check whether the PGs are active without {config.Entity}: {e.Message}. {forceHint}"
            );
        }

        if (!reply.Safe)
        {
            throw new OsdStartException(
                ErrorCode.PgUnavailable,
                $"{reply.Reason}; start any other OSDs that are down, wait until all PGs have recovered, and retry. "
                    + $"If that is impossible, copy the disk first. {forceHint}"
            );
        }
    }

    private static async Task<SafetyReply> AskIfSafeToDiscardAsync(CairnConfig config, CancellationToken stopping)
    {
        int id = int.Parse(config.Entity.Id, CultureInfo.InvariantCulture);
        SafetyRequest request = new()
        {
            Kind = SafetyCheckKind.Destroy,
            Discard = true,
            Osds = { id },
        };

        using EntityIdentity identity = EntityIdentity.Load(
            config.TlsDirectory,
            config.Entity,
            GetDataDirectory(config)
        );
        await using MonitorSession monitors = new(config, identity, NullLogger.Instance);
        return await monitors.CallAsync((client, call) => client.AskSafetyAsync(request, call), stopping);
    }

    /// <summary>
    /// Awaits a store operation, and gives its PG error this code. The store tool rejects a missing or existing PG with
    /// an <see cref="ArgumentException"/> that names no parameter.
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

    private static OsdStartException CreatePgNotFoundError(PgId pg, string directory) =>
        new(ErrorCode.PgNotFound, $"pg {pg} does not exist in {directory}; {ListHint}");

    private static string GetDataDirectory(CairnConfig config) => config.GetText("osd_data");

    private static string GetFile(ParseResult parsed) =>
        KernelPath.ResolveParents(parsed.GetRequiredValue(FileArgument));

    private static Stream CreateOutput(string file) =>
        file == "-" ? Console.OpenStandardOutput() : new FileStream(file, FileMode.CreateNew);

    private static PgId ParsePg(string text)
    {
        if (!PgId.TryParseWithShard(text, out PgId pg))
        {
            throw new ConfigException(
                ErrorCode.InvalidArgument,
                $"invalid PG ID '{text}': expected POOL-ID.PG-NUMBER, such as 1.2f"
            );
        }

        return pg;
    }

    /// <summary>Parses NAME or NAMESPACE/NAME.</summary>
    private static ObjectId ParseObject(long pool, string text)
    {
        int slash = text.IndexOf('/', StringComparison.Ordinal);
        if (slash < 0)
        {
            return new ObjectId(pool, "", text);
        }

        return new ObjectId(pool, text[..slash], text[(slash + 1)..]);
    }

    private sealed record Inspection(Command Command, Handler<StoreLocation> Run);

    private sealed record Subcommand(Command Command, Handler<CairnConfig> Run);
}
