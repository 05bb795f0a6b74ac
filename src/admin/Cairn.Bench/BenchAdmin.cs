using Cairn.Admin;
using Cairn.Admin.Connection;
using Cairn.Admin.Volumes;
using Cairn.Client;
using Cairn.Volumes;

namespace Cairn.Bench;

/// <summary>Benchmarks pools and volumes.</summary>
public sealed class BenchAdmin
{
    private const long MaxBytesInFlight = 4L << 30;

    /// <summary>Must be less than the five seconds after which an interrupted command is terminated.</summary>
    private static readonly TimeSpan InterruptTimeout = TimeSpan.FromSeconds(3);

    private readonly MonitorConnection _monitors;

    /// <summary>Creates a benchmark that runs on the cluster of an administrator, and with the same identity.</summary>
    public BenchAdmin(CairnAdmin admin) => _monitors = admin.Connection;

    /// <summary>
    /// Runs a write benchmark. Concurrent runs must have different names, or they overwrite each other's objects.
    /// </summary>
    /// <param name="verify">Whether to read back every acknowledged write.</param>
    /// <param name="keep">Whether to complete and keep the objects for <see cref="ReadAsync"/>.</param>
    public async Task<BenchReport> WriteAsync(
        string pool,
        BenchOptions options,
        bool verify,
        bool keep,
        CancellationToken cancellationToken = default
    )
    {
        options = ValidateAndNormalize(options);
        ThrowIfObjectCountIsMissing(options);
        return await RunInterruptibleAsync(
            pool,
            options,
            (workload, meter, oldObjectCount) =>
                MeasureWritesAsync(workload, meter, oldObjectCount, verify, keep, cancellationToken),
            cancellationToken
        );
    }

    /// <summary>Measures writes, verifies them if that is requested, and then keeps or removes the objects.</summary>
    /// <param name="oldObjectCount">The number of objects that an earlier run with the same name has left.</param>
    private static async Task<BenchReport> MeasureWritesAsync(
        BenchWorkload workload,
        ResourceUsageMeter meter,
        long oldObjectCount,
        bool verify,
        bool keep,
        CancellationToken cancellationToken
    )
    {
        (BenchReport report, IReadOnlyList<long> writtenChunks, long objectCount) = await workload.RunWritesAsync(
            meter,
            cancellationToken
        );
        if (verify)
        {
            report = await AddVerificationAsync(report, workload, writtenChunks, cancellationToken);
        }

        if (keep)
        {
            await KeepObjectsAsync(workload, writtenChunks, objectCount, oldObjectCount, cancellationToken);
        }
        else
        {
            // An earlier run with the same name may have left more objects than this one wrote.
            long existingCount = Math.Max(objectCount, oldObjectCount);
            await workload.RemoveObjectsAsync(from: 0, end: existingCount, cancellationToken);
        }

        return report;
    }

    private static void ThrowIfObjectCountIsMissing(BenchOptions options)
    {
        // Only a timed sequential run can do without an object count: it creates objects until the time is up.
        bool needsObjectCount = options.Pattern != BenchPattern.Sequential || options.Duration == TimeSpan.Zero;
        if (needsObjectCount && options.Objects == 0)
        {
            throw new AdminException(
                ErrorCode.InvalidArgument,
                "--objects is required if --pattern is not sequential or --duration is 0s"
            );
        }
    }

    /// <summary>Reads back the written chunks, and returns the report with the result of that check.</summary>
    private static async Task<BenchReport> AddVerificationAsync(
        BenchReport report,
        BenchWorkload workload,
        IReadOnlyList<long> writtenChunks,
        CancellationToken cancellationToken
    )
    {
        BenchReport check = await workload.VerifyAsync(writtenChunks, cancellationToken);
        return report with
        {
            Verified = writtenChunks.Count,
            Mismatches = check.Errors,
            FirstError = report.FirstError ?? check.FirstError,
        };
    }

    /// <summary>Leaves exactly this run's objects, complete and recorded, for a later read benchmark.</summary>
    /// <param name="oldObjectCount">The number of objects that an earlier run with the same name has left.</param>
    private static async Task KeepObjectsAsync(
        BenchWorkload workload,
        IReadOnlyList<long> writtenChunks,
        long objectCount,
        long oldObjectCount,
        CancellationToken cancellationToken
    )
    {
        await workload.FillPartialObjectsAsync(writtenChunks, objectCount, cancellationToken);
        await workload.RemoveObjectsAsync(from: objectCount, end: oldObjectCount, cancellationToken);
        await workload.SaveMetadataAsync(objectCount, cancellationToken);
    }

    /// <summary>
    /// Runs a read benchmark on the objects that a write benchmark has kept, which determine their size and number.
    /// </summary>
    public async Task<BenchReport> ReadAsync(
        string pool,
        BenchOptions options,
        bool verify,
        CancellationToken cancellationToken = default
    )
    {
        await using BenchClientSet clients = await BenchClientSet.ConnectAsync(
            _monitors,
            options.Threads,
            pool,
            cancellationToken
        );
        RunMetadata? metadata = await BenchWorkload.LoadMetadataAsync(
            clients.Pools[0],
            options.Name,
            cancellationToken
        );
        if (metadata is null)
        {
            throw new AdminException(
                ErrorCode.ObjectNotFound,
                $"no benchmark objects to read; run 'cairn bench write --keep --name {options.Name}' first"
            );
        }

        RunMetadata kept = metadata.Value;
        options = options with { Size = kept.Size, Objects = kept.Objects, Namespaces = kept.Namespaces };
        options = ValidateAndNormalize(options);
        BenchWorkload workload = new(clients.Pools, options, kept.Seed);
        return await workload.RunReadsAsync(verify, clients.CreateUsageMeter(), cancellationToken);
    }

    /// <summary>Prefills objects, runs a benchmark of mixed reads and overwrites, and removes the objects.</summary>
    public Task<BenchReport> MixAsync(
        string pool,
        BenchOptions options,
        int readPercent,
        bool verify,
        CancellationToken cancellationToken = default
    )
    {
        return RunInterruptibleAsync(pool, ValidateAndNormalize(options), MeasureAsync, cancellationToken);

        async Task<BenchReport> MeasureAsync(BenchWorkload workload, ResourceUsageMeter meter, long oldObjectCount)
        {
            BenchReport report = await workload.RunMixedAsync(readPercent, verify, meter, cancellationToken);
            await workload.RemoveObjectsAsync(from: 0, end: options.Objects, cancellationToken);
            return report;
        }
    }

    /// <summary>Removes the objects that a benchmark has kept, or left behind when it was interrupted.</summary>
    /// <param name="isPrefix">Whether to include all runs whose name starts with this one and a dot.</param>
    /// <exception cref="AdminException">There are none.</exception>
    public async Task CleanUpAsync(
        string pool,
        string name,
        bool isPrefix,
        int inFlight = 16,
        CancellationToken cancellationToken = default
    )
    {
        await using BenchClientSet clients = await BenchClientSet.ConnectAsync(
            _monitors,
            count: 1,
            pool,
            cancellationToken
        );
        IReadOnlyList<string> runs = [name];
        if (isPrefix)
        {
            runs = await BenchWorkload.FindRunsAsync(clients.Pools[0], name, cancellationToken);
        }

        bool found = false;
        foreach (string run in runs)
        {
            RunMetadata? leftover = await BenchWorkload.LoadMetadataAsync(clients.Pools[0], run, cancellationToken);
            if (leftover is not null)
            {
                await RemoveRunObjectsAsync(clients, run, inFlight, leftover.Value, from: 0, cancellationToken);
                found = true;
            }
        }

        if (!found)
        {
            throw new AdminException(
                ErrorCode.ObjectNotFound,
                $"no benchmark objects with the prefix '{name}' found in pool '{pool}'"
            );
        }
    }

    /// <summary>Benchmarks a volume through the client library. A write benchmark destroys its contents.</summary>
    /// <param name="options">
    /// The operation size, which must divide the volume's object size, the concurrency, times and pattern.
    /// </param>
    public async Task<BenchReport> RunOnVolumeAsync(
        VolumePath path,
        BenchOptions options,
        bool isWrite,
        CancellationToken cancellationToken = default
    )
    {
        CairnClient client = await _monitors.GetClientAsync(cancellationToken);
        VolumePool volumes = await VolumePool.OpenAsync(client, path.Pool, cancellationToken);
        await using Volume volume = await volumes.OpenAsync(path.Name, readOnly: !isWrite, cancellationToken);
        int opSize = options.OpSize;
        ThrowIfOpSizeDoesNotFit(opSize, volume);

        // The plan chooses which chunk each operation accesses. For the plan, the volume is a series of objects that
        // each consist of one chunk, which is as large as one operation.
        options = options with { Size = opSize, Objects = volume.Size / opSize };
        BenchPlan plan = new(options, seed: (ulong)Random.Shared.NextInt64());
        byte[][] buffers = CreateRandomBuffers(options.InFlight, opSize);

        using OsdAdminClients osds = new(_monitors);
        BenchRun run = new(options, _monitors.Time);
        ResourceUsageMeter meter = new(client.Map, osds, _monitors);
        string workloadName = isWrite ? "write" : "read";
        return await run.RunAsync(
            workloadName,
            operationLimit: long.MaxValue,
            ReadOrWriteAsync,
            meter,
            cancellationToken
        );

        Task ReadOrWriteAsync(int worker, long operation)
        {
            long offset = plan.GetChunkNumber(operation) * opSize;
            if (isWrite)
            {
                return volume.WriteAsync(offset, buffers[worker], CancellationToken.None).AsTask();
            }

            return volume.ReadAsync(offset, buffers[worker], CancellationToken.None).AsTask();
        }
    }

    private static void ThrowIfOpSizeDoesNotFit(int opSize, Volume volume)
    {
        if (opSize < 1 || volume.Info.ObjectSize % opSize != 0 || volume.Size < opSize)
        {
            throw new AdminException(
                ErrorCode.InvalidArgument,
                $"--op-size must divide the volume's object size ({UnitFormatter.FormatBytes(volume.Info.ObjectSize)})"
            );
        }
    }

    private static byte[][] CreateRandomBuffers(int count, int size)
    {
        byte[][] buffers = [.. Enumerable.Range(0, count).Select(_ => new byte[size])];
        foreach (byte[] buffer in buffers)
        {
            Random.Shared.NextBytes(buffer);
        }

        return buffers;
    }

    /// <summary>
    /// Removes the objects of an earlier run with this name that this run will not overwrite. Otherwise they would be
    /// leaked.
    /// </summary>
    /// <returns>The number of objects that remain.</returns>
    private static async Task<long> RemoveStaleObjectsAsync(
        BenchClientSet clients,
        BenchOptions options,
        CancellationToken cancellationToken
    )
    {
        RunMetadata? metadata = await BenchWorkload.LoadMetadataAsync(
            clients.Pools[0],
            options.Name,
            cancellationToken
        );
        if (metadata is null)
        {
            return 0;
        }

        RunMetadata leftover = metadata.Value;

        // Objects are numbered from 0. With the same layout, this run overwrites the first ones, so those can stay.
        bool hasSameLayout = leftover.Size == options.Size && leftover.Namespaces == options.Namespaces;
        long reusedCount = hasSameLayout ? Math.Min(leftover.Objects, options.Objects) : 0;
        await RemoveRunObjectsAsync(
            clients,
            options.Name,
            options.InFlight,
            leftover,
            from: reusedCount,
            cancellationToken
        );
        return reusedCount;
    }

    /// <summary>Removes objects of an earlier run, and also the run's metadata if no object remains.</summary>
    /// <param name="from">The number of the first object to remove.</param>
    private static async Task RemoveRunObjectsAsync(
        BenchClientSet clients,
        string name,
        int inFlight,
        RunMetadata leftover,
        long from,
        CancellationToken cancellationToken
    )
    {
        BenchOptions options = new()
        {
            Name = name,
            Size = leftover.Size,
            OpSize = leftover.Size,
            InFlight = inFlight,
            Duration = TimeSpan.Zero,
            Objects = leftover.Objects,
            Namespaces = leftover.Namespaces,
        };
        BenchWorkload workload = new(clients.Pools, options, leftover.Seed);
        await workload.RemoveObjectsAsync(from, leftover.Objects, cancellationToken);

        bool hasRemovedAllObjects = from == 0;
        if (hasRemovedAllObjects)
        {
            await BenchWorkload.RemoveMetadataAsync(clients.Pools[0], name, cancellationToken);
        }
    }

    /// <summary>Checks the options, and returns them with the effective operation size and concurrency.</summary>
    private static BenchOptions ValidateAndNormalize(BenchOptions options)
    {
        int opSize = options.OpSize == 0 ? options.Size : options.OpSize;
        if (opSize < 1 || opSize > options.Size || options.Size % opSize != 0)
        {
            throw new AdminException(
                ErrorCode.InvalidArgument,
                $"--op-size must divide the object size ({UnitFormatter.FormatBytes(options.Size)})"
            );
        }

        if (options.WarmUp > TimeSpan.Zero && options.Duration == TimeSpan.Zero)
        {
            throw new AdminException(ErrorCode.InvalidArgument, "--warm-up requires a nonzero --duration");
        }

        // Every client needs at least one operation in flight.
        int inFlight = Math.Max(options.InFlight, options.Threads);
        if ((long)inFlight * opSize > MaxBytesInFlight)
        {
            throw new AdminException(
                ErrorCode.LimitExceeded,
                $"{inFlight} concurrent operations of {UnitFormatter.FormatBytes(opSize)} exceed the memory limit of "
                    + $"{UnitFormatter.FormatBytes(MaxBytesInFlight)}; reduce --in-flight or --op-size"
            );
        }

        return options with
        {
            OpSize = opSize,
            InFlight = inFlight,
        };
    }

    /// <summary>
    /// Connects the clients and runs a benchmark that creates objects. An interrupted run leaves its objects, and a
    /// record of them, because removing them could take as long as writing them did.
    /// </summary>
    /// <param name="measure">
    /// Runs the benchmark. Its last argument is the number of objects that remain from an earlier run.
    /// </param>
    private async Task<BenchReport> RunInterruptibleAsync(
        string pool,
        BenchOptions options,
        Func<BenchWorkload, ResourceUsageMeter, long, Task<BenchReport>> measure,
        CancellationToken cancellationToken
    )
    {
        await using BenchClientSet clients = await BenchClientSet.ConnectAsync(
            _monitors,
            options.Threads,
            pool,
            cancellationToken
        );
        BenchWorkload workload = new(clients.Pools, options, seed: (ulong)Random.Shared.NextInt64());

        // Runs with the same name use the same object names, numbered from 0. This removes the old objects that this
        // run will not overwrite, and returns how many remain.
        long oldObjectCount = await RemoveStaleObjectsAsync(clients, options, cancellationToken);
        try
        {
            return await measure(workload, clients.CreateUsageMeter(), oldObjectCount);
        }
        catch (OperationCanceledException) when (cancellationToken.IsCancellationRequested)
        {
            long leftoverCount = Math.Max(workload.Objects, oldObjectCount);
            await RecordLeftoverObjectsAsync(workload, options.Name, leftoverCount);
            throw new AdminException(
                ErrorCode.Interrupted,
                $"interrupted; run 'cairn bench cleanup -p {pool} --name {options.Name}' "
                    + "to remove the benchmark objects"
            );
        }
    }

    /// <summary>Saves the metadata of an interrupted run, so that "cairn bench cleanup" can find its objects.</summary>
    /// <exception cref="AdminException">The write timed out.</exception>
    private async Task RecordLeftoverObjectsAsync(BenchWorkload workload, string name, long objectCount)
    {
        using CancellationTokenSource timeout = new(InterruptTimeout, _monitors.Time);
        try
        {
            await workload.SaveMetadataAsync(objectCount, timeout.Token);
        }
        catch (OperationCanceledException)
        {
            throw new AdminException(
                ErrorCode.Interrupted,
                $"interrupted; the benchmark objects ('{name}.0' and so on) could not be removed; "
                    + "remove them manually once the pool accepts writes again"
            );
        }
    }
}
