using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Index;
using Cairn.Store.Layout;

namespace Cairn.Store.Maintenance;

/// <summary>
/// Merges the runs of the index when there are many. With ten million objects that takes many seconds. So it is done step by step, since
/// writers would soon wait for other work of the same thread. When the merged run is complete, the manifest names it in place of the old
/// ones. Newer runs may have come behind them meanwhile.
/// </summary>
internal sealed class RunMerge(EngineContext engine, RunNumbers numbers) : IDisposable
{
    /// <summary>
    /// A run is merged with the newer ones when these are half its size together. So each record is rewritten only a logarithmic number of
    /// times.
    /// </summary>
    private const int MergeRatio = 2;

    private const int CrowdedMergeRatio = 16;

    /// <summary>
    /// How much a step writes. For a small merge it is a fourth of the whole, so that checkpoints happen in between in small stores, too.
    /// </summary>
    private const long EntriesPerStep = 64 << 10;
    private const int StepsMin = 4;

    private List<IndexRun> _inputs = [];
    private bool _hasOldest;

    /// <summary>Whether the disk has no space for the merge and a checkpoint at the same time. Then the whole merge is one step.</summary>
    private bool _isTight;
    private RunMerger? _reader;
    private RunWriter? _writer;
    private ulong _output;

    /// <summary>The checkpoint after which a merge had no space. It is not tried again before the next one.</summary>
    private ulong? _fullAt;

    public long BytesWritten { get; private set; }

    public bool IsUnderWay => _reader is not null;

    /// <summary>
    /// Begins a merge if there is a reason to, or goes on with one. If the disk has no space for the merged run, the old ones remain in
    /// use.
    /// </summary>
    public void Step()
    {
        if (_reader is null && !Begin())
        {
            return;
        }

        IndexRun? merged;
        try
        {
            do
            {
                merged = WriteSome();
            }
            while (merged is null && _isTight);
        }
        catch (DiskFullException)
        {
            Dispose();
            engine.Storage.Delete(RunFormat.NameOf(_output));
            _fullAt = engine.Manifest.Checkpoint;
            return;
        }

        if (merged is { } whole)
        {
            End(whole);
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
    private IndexRun? WriteSome()
    {
        long entries = Math.Clamp(_inputs.Sum(static run => run.Entries) / StepsMin, 1, EntriesPerStep);
        for (long i = 0; i < entries; i++)
        {
            if (!_reader!.Next())
            {
                return _writer!.Finish();
            }

            // Records of removals hide older ones. Nothing is older than the oldest run, so that they are left out there.
            if (!_reader.Removed || !_hasOldest)
            {
                _writer!.Add(_reader.Key, _reader.Value, _reader.Removed);
                _writer.WriteFullBlocks();
            }
        }

        return null;
    }

    private bool Begin()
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

        // Removals free the space of older records only when they are merged with them. On a crowded fast device that can't wait.
        if (engine.IndexIsCrowded && runs.Skip(1).Sum(static run => run.Entries) * CrowdedMergeRatio >= runs[0].Entries)
        {
            first = 0;
        }

        if (first >= runs.Count - 1 || engine.Manifest.Checkpoint == _fullAt)
        {
            return false;
        }

        _inputs = [.. runs.Skip(first)];
        _hasOldest = first == 0;
        _isTight = _inputs.Sum(static run => run.Bytes) > engine.Storage.FreeBytes;
        _reader = new RunMerger(engine.Storage, _inputs);
        _output = numbers.Next();
        _writer = new RunWriter(engine.Storage, _output);
        return true;
    }

    private void End(IndexRun merged)
    {
        Dispose();
        BytesWritten += merged.Bytes;
        Manifest old = engine.Manifest;
        int first = old.Runs.TakeWhile(run => run.Id != _inputs[0].Id).Count();
        IEnumerable<IndexRun> behind = old.Runs.Skip(first + _inputs.Count);
        engine.Publish(old with { NextRun = numbers.Free, Runs = [.. old.Runs.Take(first), merged, .. behind] });
        _inputs.ForEach(run => engine.Storage.Delete(RunFormat.NameOf(run.Id)));
    }
}
