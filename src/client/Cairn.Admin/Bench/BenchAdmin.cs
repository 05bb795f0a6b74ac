using System.Globalization;
using Cairn.Admin.Connection;
using Cairn.Admin.Volumes;
using Cairn.Client;
using Cairn.Volumes;

namespace Cairn.Admin.Bench;

/// <summary>Benchmarks pools and volumes.</summary>
public sealed class BenchAdmin
{
    private const long MaxBytesInFlight = 4L << 30;

    /// <summary>Must be less than the five seconds after which an interrupted command is terminated.</summary>
    private static readonly TimeSpan InterruptTimeout = TimeSpan.FromSeconds(3);

    private readonly MonitorConnection _monitors;

    internal BenchAdmin(MonitorConnection monitors) => _monitors = monitors;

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
        options = Validate(options);
        if (options.Objects == 0 && (options.Pattern != BenchPattern.Sequential || options.Duration == TimeSpan.Zero))
        {
            throw new AdminException(
                ErrorCode.InvalidArgument,
                "--objects is required if --pattern is not sequential or --duration is 0s"
            );
        }

        return await RunInterruptibleAsync(pool, options, cancellationToken, async (work, meter, old) =>
        {
            (BenchReport report, IReadOnlyList<long> written, long count) = await work.RunWritesAsync(
                meter,
                cancellationToken
            );
            if (verify)
            {
                BenchReport check = await work.VerifyAsync(written, cancellationToken);
                report = report with
                {
                    Verified = written.Count,
                    Mismatches = check.Errors,
                    FirstError = report.FirstError ?? check.FirstError,
                };
            }

            if (keep)
            {
                await work.FillPartialObjectsAsync(written, count, cancellationToken);
                await work.RemoveObjectsAsync(count, old, cancellationToken);
                await work.SaveMetadataAsync(count, cancellationToken);
            }
            else
            {
                await work.RemoveObjectsAsync(0, Math.Max(count, old), cancellationToken);
            }

            return report;
        });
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
        (long objects, int size, ulong seed, int namespaces) = await BenchWorkload.LoadMetadataAsync(
            clients.Pools[0],
            options.Name,
            cancellationToken
        )
            ?? throw new AdminException(
                ErrorCode.ObjectNotFound,
                $"no benchmark objects to read; run 'cairn bench write --keep --name {options.Name}' first"
            );
        options = Validate(options with { Size = size, Objects = objects, Namespaces = namespaces });
        return await new BenchWorkload(clients.Pools, options, seed).RunReadsAsync(
            verify,
            clients.CreateUsageMeter(),
            cancellationToken
        );
    }

    /// <summary>Prefills objects, runs a benchmark of mixed reads and overwrites, and removes the objects.</summary>
    public Task<BenchReport> MixAsync(
        string pool,
        BenchOptions options,
        int readPercent,
        bool verify,
        CancellationToken cancellationToken = default
    ) => RunInterruptibleAsync(pool, Validate(options), cancellationToken, async (work, meter, _) =>
        {
            BenchReport report = await work.RunMixedAsync(readPercent, verify, meter, cancellationToken);
            await work.RemoveObjectsAsync(0, options.Objects, cancellationToken);
            return report;
        });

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
        await using BenchClientSet clients = await BenchClientSet.ConnectAsync(_monitors, 1, pool, cancellationToken);
        bool found = false;
        foreach (
            string run in isPrefix
                ? await BenchWorkload.FindRunsAsync(clients.Pools[0], name, cancellationToken)
                : [name]
        )
        {
            if (await BenchWorkload.LoadMetadataAsync(clients.Pools[0], run, cancellationToken) is { } leftover)
            {
                await RemoveRunObjectsAsync(clients, run, inFlight, leftover, from: 0, cancellationToken);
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
        if (opSize < 1 || volume.Info.ObjectSize % opSize != 0 || volume.Size < opSize)
        {
            throw new AdminException(
                ErrorCode.InvalidArgument,
                $"--op-size must divide the volume's object size ({UnitFormatter.FormatBytes(volume.Info.ObjectSize)})"
            );
        }

        options = options with { Size = opSize, Objects = volume.Size / opSize };
        BenchPlan plan = new(options, (ulong)Random.Shared.NextInt64());
        byte[][] buffers = [.. Enumerable.Range(0, options.InFlight).Select(_ => new byte[opSize])];
        Array.ForEach(buffers, Random.Shared.NextBytes);
        using OsdAdminClients osds = new(_monitors);
        return await new BenchRun(options, _monitors.Time).RunAsync(
            isWrite ? "write" : "read",
            long.MaxValue,
            (worker, operation) =>
                isWrite
                    ? volume
                        .WriteAsync(plan.GetChunkNumber(operation) * opSize, buffers[worker], CancellationToken.None)
                        .AsTask()
                    : volume
                        .ReadAsync(plan.GetChunkNumber(operation) * opSize, buffers[worker], CancellationToken.None)
                        .AsTask(),
            new ResourceUsageMeter(client.Map, osds, _monitors),
            cancellationToken
        );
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
        if (
            await BenchWorkload.LoadMetadataAsync(clients.Pools[0], options.Name, cancellationToken) is not { } leftover
        )
        {
            return 0;
        }

        long old =
            (leftover.Size, leftover.Namespaces) == (options.Size, options.Namespaces)
                ? Math.Min(leftover.Objects, options.Objects)
                : 0;
        await RemoveRunObjectsAsync(clients, options.Name, options.InFlight, leftover, from: old, cancellationToken);
        return old;
    }

    private static async Task RemoveRunObjectsAsync(
        BenchClientSet clients,
        string name,
        int inFlight,
        (long Objects, int Size, ulong Seed, int Namespaces) leftover,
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
        await new BenchWorkload(clients.Pools, options, leftover.Seed).RemoveObjectsAsync(
            from,
            leftover.Objects,
            cancellationToken
        );
        if (from == 0)
        {
            await BenchWorkload.RemoveMetadataAsync(clients.Pools[0], name, cancellationToken);
        }
    }

    private static BenchOptions Validate(BenchOptions options)
    {
        // Every client needs at least one operation in flight.
        (int opSize, int inFlight) = (
            options.OpSize == 0 ? options.Size : options.OpSize,
            Math.Max(options.InFlight, options.Threads)
        );
        return opSize < 1 || opSize > options.Size || options.Size % opSize != 0
                ? throw new AdminException(
                    ErrorCode.InvalidArgument,
                    $"--op-size must divide the object size ({UnitFormatter.FormatBytes(options.Size)})"
                )
            : options.WarmUp > TimeSpan.Zero && options.Duration == TimeSpan.Zero
                ? throw new AdminException(ErrorCode.InvalidArgument, "--warm-up requires a nonzero --duration")
            : (long)inFlight * opSize > MaxBytesInFlight
                ? throw new AdminException(
                    ErrorCode.LimitExceeded,
                    $"{inFlight} concurrent operations of {UnitFormatter.FormatBytes(opSize)} exceed the memory limit of "
                        + $"{UnitFormatter.FormatBytes(MaxBytesInFlight)}; reduce --in-flight or --op-size"
                )
            : options with { OpSize = opSize, InFlight = inFlight };
    }

    /// <summary>
    /// An interrupted run leaves its objects, and a record of them. Removing them could take as long as writing them
    /// did.
    /// </summary>
    /// <param name="measure">
    /// Runs the benchmark. Its last argument is the number of objects that remain from an earlier run.
    /// </param>
    private async Task<BenchReport> RunInterruptibleAsync(
        string pool,
        BenchOptions options,
        CancellationToken cancellationToken,
        Func<BenchWorkload, ResourceUsageMeter, long, Task<BenchReport>> measure
    )
    {
        await using BenchClientSet clients = await BenchClientSet.ConnectAsync(
            _monitors,
            options.Threads,
            pool,
            cancellationToken
        );
        BenchWorkload work = new(clients.Pools, options, (ulong)Random.Shared.NextInt64());
        long old = await RemoveStaleObjectsAsync(clients, options, cancellationToken);
        try
        {
            return await measure(work, clients.CreateUsageMeter(), old);
        }
        catch (OperationCanceledException) when (cancellationToken.IsCancellationRequested)
        {
            using CancellationTokenSource timeout = new(InterruptTimeout, _monitors.Time);
            try
            {
                await work.SaveMetadataAsync(Math.Max(work.Objects, old), timeout.Token);
            }
            catch (OperationCanceledException)
            {
                throw new AdminException(
                    ErrorCode.Interrupted,
                    $"interrupted; the benchmark objects ('{options.Name}.0' and so on) could not be removed; remove them "
                        + "manually once the pool accepts writes again"
                );
            }

            throw new AdminException(
                ErrorCode.Interrupted,
                $"interrupted; run 'cairn bench cleanup -p {pool} --name {options.Name}' to remove the benchmark objects"
            );
        }
    }
}
