using System.Runtime.CompilerServices;
using Cairn.Messaging;
using Cairn.Volumes.Copying;

namespace Cairn.Volumes.Tests.Copying;

/// <summary>
/// Runs the engine on one thread between two arrays. Every listing, read and write is a step that waits, and the steps
/// end in random order. The engine's promises are asserted as it runs.
/// </summary>
internal sealed class ScheduledCopy : SimulationContext, IExtentSink, IProgress<CopyProgress>
{
    /// <summary>What the destination contains before the copy. The source has no such byte.</summary>
    private const byte Old = 0xFF;

    /// <summary>What a failed read leaves in its buffer.</summary>
    private const byte Abandoned = 0xEE;

    private readonly Random _random;
    private readonly int _threadId = Environment.CurrentManagedThreadId;
    private readonly Queue<Action> _posted = [];
    private readonly List<TaskCompletionSource> _steps = [];
    private readonly List<ExtentBatch> _batches = [];
    private readonly List<(ReadOnlyMemory<byte> Buffer, byte[] Content)> _abandoned = [];
    private readonly byte[] _expected;
    private readonly byte[] _destination;
    private readonly int _window;
    private bool _hasLeftThread;
    private bool _isStopped;
    private int _listed;
    private int _stored;
    private int _writing;
    private long _storedBytes;
    private long _writtenEnd;

    public ScheduledCopy(int seed, bool isOrdered)
    {
        _random = new Random(seed);
        _window = _random.Next(1, 6);
        IsOrdered = isOrdered;

        List<byte> content = [];
        for (int batches = _random.Next(12); batches > 0; batches--)
        {
            _batches.Add(AppendBatch(content));
        }

        content.AddRange(Bytes(Old, _random.Next(3)));
        _expected = [.. content];
        _destination = Bytes(Old, _expected.Length);
    }

    public bool IsOrdered { get; }

    public bool IsCompleted { get; private set; }

    public long CompletedOffset { get; private set; }

    /// <summary>Whether as many batches have been in flight as the window and the source allow.</summary>
    public bool HasFilledWindow { get; private set; }

    public bool HasEnoughBatches => _batches.Count >= _window;

    /// <summary>Copies from the completed offset on, and returns the task of the engine, which has ended.</summary>
    /// <param name="failAt">The number of the step that fails, as does every later one.</param>
    /// <param name="cancelAt">The number of the step before whose end the copy is canceled.</param>
    public Task Run(int failAt = int.MaxValue, int cancelAt = int.MaxValue)
    {
        SynchronizationContext? outer = Current;
        SetSynchronizationContext(this);
        try
        {
            return RunSteps(failAt, cancelAt);
        }
        finally
        {
            SetSynchronizationContext(outer);
        }
    }

    public void AssertCopied()
    {
        Assert.True(IsCompleted);
        Assert.Equal(_expected, _destination);
        Assert.Equal(_expected.Length, CompletedOffset);
        Assert.All(_abandoned, static request => Assert.Equal(request.Content, request.Buffer.ToArray()));
    }

    public override void Post(SendOrPostCallback d, object? state)
    {
        _hasLeftThread |= Environment.CurrentManagedThreadId != _threadId;
        _posted.Enqueue(() => d(state));
    }

    public async Task WriteAsync(ExtentBatch batch, CancellationToken token)
    {
        Assert.False(_isStopped, "a write began after the copy had stopped");
        Assert.True(!IsOrdered || (_writing == 0 && batch.Offset >= _writtenEnd), "a write is out of order");
        _writing++;
        _writtenEnd = batch.End;
        await StepWithBufferAsync(batch.Data);

        foreach (var record in batch.GetRecords())
        {
            ReadOnlyMemory<byte> data = record.Data ?? new byte[record.Length];
            data.CopyTo(_destination.AsMemory((int)record.Offset));
        }

        _writing--;
        _stored++;
        _storedBytes += batch.DataBytes;
    }

    public async Task CompleteAsync(long size, CancellationToken token)
    {
        Assert.False(_isStopped, "a copy that had stopped was completed");
        Assert.Equal(_expected, _destination);
        await StepAsync();
        IsCompleted = true;
    }

    public void Report(CopyProgress value)
    {
        Assert.Equal((_storedBytes, _expected.Length), (value.DataBytes, value.Size));
        Assert.InRange(value.CompletedOffset, CompletedOffset, value.Size);
        CompletedOffset = value.CompletedOffset;
        Assert.Equal(_expected[..(int)CompletedOffset], _destination[..(int)CompletedOffset]);
    }

    /// <summary>Appends extents of data or zeros to the content, with gaps that the copy must not change.</summary>
    private ExtentBatch AppendBatch(List<byte> content)
    {
        List<VolumeExtent> extents = [];
        List<byte> data = [];
        for (int count = _random.Next(1, 4); count > 0; count--)
        {
            content.AddRange(Bytes(Old, _random.Next(3)));
            VolumeExtent extent = new(content.Count, _random.Next(1, 6), IsData: _random.Next(4) > 0);
            byte[] bytes = Bytes(extent.IsData ? (byte)_random.Next(1, 200) : (byte)0, (int)extent.Length);
            extents.Add(extent);
            content.AddRange(bytes);
            data.AddRange(bytes.Where(static value => value != 0));
        }

        bool bringsData = data.Count == 0 || _random.Next(3) == 0;
        return bringsData
            ? new ExtentBatch(extents) { Data = data.ToArray() }
            : new ExtentBatch(extents) { Read = (buffer, _) => ReadAsync([.. data], buffer) };
    }

    private Task RunSteps(int failAt, int cancelAt)
    {
        _isStopped = false;
        _listed = _stored = _writing = 0;
        _storedBytes = _writtenEnd = 0;

        using CancellationTokenSource cancellation = new();
        ExtentSource source = new(_expected.Length, _window, ListAsync) { StartOffset = CompletedOffset };
        Task copying = new CopyEngine(progress: this).RunAsync(source, this, cancellation.Token);
        for (int number = 0; !copying.IsCompleted; number++)
        {
            if (number == cancelAt)
            {
                _isStopped = true;
                cancellation.Cancel();
            }

            EndRandomStep(number >= failAt ? new IOException($"step {number}") : null);
        }

        Assert.Empty(_steps);
        Assert.False(_hasLeftThread);
        return copying;
    }

    /// <summary>Ends a step, and runs the engine until it waits again.</summary>
    private void EndRandomStep(Exception? error)
    {
        Assert.NotEmpty(_steps);
        TaskCompletionSource step = _steps[_random.Next(_steps.Count)];
        _steps.Remove(step);
        if (error is null)
        {
            step.SetResult();
        }
        else
        {
            _isStopped = true;
            step.SetException(error);
        }

        while (_posted.TryDequeue(out Action? continuation))
        {
            continuation();
        }
    }

    private async IAsyncEnumerable<ExtentBatch> ListAsync([EnumeratorCancellation] CancellationToken token)
    {
        long startOffset = CompletedOffset;
        foreach (ExtentBatch batch in _batches.Where(batch => batch.End > startOffset))
        {
            _listed++;
            Assert.InRange(_listed - _stored, 1, _window);
            HasFilledWindow |= _listed - _stored == _window;
            if (_random.Next(3) == 0)
            {
                await StepAsync();
            }

            yield return batch;
        }
    }

    private async Task ReadAsync(byte[] data, Memory<byte> buffer)
    {
        Assert.False(_isStopped, "a read began after the copy had stopped");
        buffer.Span.Fill(Abandoned);
        await StepWithBufferAsync(buffer);
        data.CopyTo(buffer);
    }

    /// <summary>If the step fails, its request keeps the buffer, which must then never change.</summary>
    private async Task StepWithBufferAsync(ReadOnlyMemory<byte> buffer)
    {
        try
        {
            await StepAsync();
        }
        catch (IOException)
        {
            _abandoned.Add((buffer, buffer.ToArray()));
            throw;
        }
    }

    private Task StepAsync()
    {
        TaskCompletionSource step = new();
        _steps.Add(step);
        return step.Task;
    }
}
