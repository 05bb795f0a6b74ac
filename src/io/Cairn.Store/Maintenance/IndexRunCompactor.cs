using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Index;
using Cairn.Store.Layout;

namespace Cairn.Store.Maintenance;

/// <summary>
/// Merges the index runs when there are too many. With ten million objects this takes many seconds, so it proceeds in steps; otherwise
/// writers would soon stall on the thread's other work. When the merged run is complete, it replaces the input runs in the manifest. Newer
/// runs may have been appended in the meantime.
/// </summary>
internal sealed class IndexRunCompactor(EngineContext engine, IndexRunIdAllocator runIds) : IDisposable
{
    /// <summary>
    /// A run is merged with the newer ones when their combined size reaches half of its own, so each record is rewritten only a logarithmic
    /// number of times.
    /// </summary>
    private const int MergeRatio = 2;

    private const int NearlyFullMergeRatio = 16;

    /// <summary>
    /// The maximum number of entries per step. A small merge writes a quarter of its entries per step, so that checkpoints interleave with
    /// merges in small stores too.
    /// </summary>
    private const long EntriesPerStep = 64 << 10;
    private const int MinSteps = 4;

    private List<IndexRun> _inputs = [];
    private bool _includesOldestRun;

    /// <summary>
    /// Whether the disk lacks the space for a merge and a checkpoint at the same time. If so, the entire merge runs in one step.
    /// </summary>
    private bool _isLowOnSpace;
    private IndexRunMerger? _reader;
    private IndexRunWriter? _writer;
    private ulong _output;

    /// <summary>The checkpoint after which a merge ran out of space. Merging is not retried until the next checkpoint.</summary>
    private ulong? _diskFullCheckpoint;

    public long BytesWritten { get; private set; }

    public bool IsInProgress => _reader is not null;

    /// <summary>
    /// Starts a merge if one is needed, or continues the current one. If the disk has no space for the merged run, the old runs remain in
    /// use.
    /// </summary>
    public void RunMergeStep()
    {
        if (_reader is null && !TryStartMerge())
        {
            return;
        }

        IndexRun? merged;
        try
        {
            do
            {
                merged = MergeNextEntries();
            }
            while (merged is null && _isLowOnSpace);
        }
        catch (DiskFullException)
        {
            Dispose();
            engine.Storage.Delete(IndexRunFormat.GetFileName(_output));
            _diskFullCheckpoint = engine.Manifest.Checkpoint;
            return;
        }

        if (merged is { } completed)
        {
            InstallMergedRun(completed);
        }
    }

    public void Dispose()
    {
        _reader?.Dispose();
        _writer?.Dispose();
        _reader = null;
        _writer = null;
    }

    /// <returns>The merged run, or null if it is not complete yet.</returns>
    private IndexRun? MergeNextEntries()
    {
        long entries = Math.Clamp(_inputs.Sum(static run => run.Entries) / MinSteps, 1, EntriesPerStep);
        for (long i = 0; i < entries; i++)
        {
            if (!_reader!.MoveNext())
            {
                return _writer!.Finish();
            }

            // Tombstones hide older records. Nothing precedes the oldest run, so a merge that includes it drops them.
            if (!_reader.IsTombstone || !_includesOldestRun)
            {
                _writer!.Add(_reader.Key, _reader.Value, _reader.IsTombstone);
                _writer.WriteBlockIfFull();
            }
        }

        return null;
    }

    private bool TryStartMerge()
    {
        IReadOnlyList<IndexRun> runs = engine.Manifest.Runs;
        int first = runs.Count - 1;
        long newer = 0;
        for (int i = runs.Count - 1; i >= 0; i--)
        {
            if (runs[i].Bytes <= newer * MergeRatio)
            {
                first = i;
            }

            newer += runs[i].Bytes;
        }

        // Tombstones free the space of older records only when merged with them. On a nearly full DB device, that cannot wait.
        if (engine.IsIndexNearlyFull && runs.Skip(1).Sum(static run => run.Entries) * NearlyFullMergeRatio >= runs[0].Entries)
        {
            first = 0;
        }

        if (first >= runs.Count - 1 || engine.Manifest.Checkpoint == _diskFullCheckpoint)
        {
            return false;
        }

        _inputs = [.. runs.Skip(first)];
        _includesOldestRun = first == 0;
        _isLowOnSpace = _inputs.Sum(static run => run.Bytes) > engine.Storage.FreeBytes;
        _reader = new IndexRunMerger(engine.Storage, _inputs);
        _output = runIds.Allocate();
        _writer = new IndexRunWriter(engine.Storage, _output);
        return true;
    }

    private void InstallMergedRun(IndexRun merged)
    {
        Dispose();
        BytesWritten += merged.Bytes;
        Manifest old = engine.Manifest;
        int first = old.Runs.TakeWhile(run => run.Id != _inputs[0].Id).Count();
        IEnumerable<IndexRun> newerRuns = old.Runs.Skip(first + _inputs.Count);
        engine.PublishManifest(old with { NextRun = runIds.NextId, Runs = [.. old.Runs.Take(first), merged, .. newerRuns] });
        _inputs.ForEach(run => engine.Storage.Delete(IndexRunFormat.GetFileName(run.Id)));
    }
}
