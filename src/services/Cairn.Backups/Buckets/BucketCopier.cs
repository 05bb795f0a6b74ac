using System.Runtime.CompilerServices;
using System.Security.Cryptography;
using Cairn.Buckets;
using Cairn.Buckets.Export;
using Cairn.Common;
using Cairn.Maps.Commands;
using Cairn.Messaging.Operations;

namespace Cairn.Backups.Buckets;

/// <summary>One run of a bucket copy: a pass that copies, and one that compares both sides and corrects what differs.</summary>
/// <remarks>
/// All state is in the two buckets. The checkpoint only lets a repetition begin with the keys that have not been copied
/// yet. Its second pass then makes up for those that it has skipped, so a run that completes has examined every key.
/// </remarks>
internal sealed class BucketCopier
{
    private const int Concurrency = 16;

    /// <summary>The number of keys by which the copy can get ahead of one that takes long.</summary>
    private const int Window = 1000;

    private const int MaxListedKeys = 1000;

    /// <summary>After this many I/O errors in a row, a bucket is assumed to be unreachable.</summary>
    private const int MaxConsecutiveErrors = 3 * Concurrency;

    /// <summary>The share of the first pass in the progress, in percent.</summary>
    private const int CopyPercent = 90;

    private static readonly TimeSpan NoticeInterval = TimeSpan.FromSeconds(30);

    private readonly ICopyBucket _source;
    private readonly ICopyBucket _destination;
    private readonly BucketCopyOptions _options;
    private readonly OperationRun _run;
    private readonly TimeProvider _time;
    private readonly KeyCopier _keys;

    /// <summary>The last key that an interrupted run has copied, or empty.</summary>
    private readonly string _resumedAfter;

    /// <summary>The keys that the first pass could not finish. A full set stands for all keys.</summary>
    private readonly HashSet<string> _retried = [];

    private readonly List<BucketCopyProblem> _problems = [];
    private BucketCopyResult _found = new();
    private long _copiedKeys;
    private int _consecutiveErrors;
    private long _notifiedAt;

    public BucketCopier(
        ICopyBucket source,
        ICopyBucket destination,
        BucketCopyOptions options,
        CopyRules rules,
        OperationRun run,
        TimeProvider time
    )
    {
        _source = source;
        _destination = destination;
        _options = options;
        _run = run;
        _time = time;
        _keys = new KeyCopier(source, destination, rules, time, _ => run.ReportStep());
        _resumedAfter = run.Checkpoint.Cursor.ToStringUtf8();
        _notifiedAt = time.GetTimestamp();
    }

    /// <summary>The changes of the source, if it records them. Keys that fail are postponed to the next set.</summary>
    public ChangeSet? Changes { get; init; }

    /// <summary>An estimate of the number of keys for the progress, or 0 if there is none.</summary>
    public long ExpectedKeys { get; init; }

    public required Action<string> Notify { get; init; }

    private bool IsIncremental => Changes is { IsFull: false };

    public async Task<BucketCopyResult> RunAsync(CancellationToken token)
    {
        if (_resumedAfter.Length > 0)
        {
            Notify($"continuing operation {_run.Id} after the key '{PrintableText.Sanitize(_resumedAfter)}'");
        }

        await RunPassAsync(_resumedAfter, static _ => KeyChecks.Attributes, FinishCopyAsync, token);
        await RunPassAsync(after: "", GetFinalChecks, FinishComparisonAsync, token);
        _run.SetCheckpoint(new OperationCheckpoint());
        return _keys.Totals with
        {
            IsIncremental = IsIncremental,
            Keys = _found.Keys,
            Kept = _found.Kept,
            Unconfirmed = _found.Unconfirmed,
            ForeignKeys = _found.ForeignKeys,
            ChangedKeys = _found.ChangedKeys,
            FailedKeys = _found.FailedKeys,
            Problems = _problems,
        };
    }

    /// <summary>Whether an error concerns only one key. Any other, such as an exhausted quota, ends the run.</summary>
    private static bool IsErrorOfKey(Exception error) =>
        error switch
        {
            S3Exception refusal => refusal.Error
                is not (S3Error.QuotaExceeded or S3Error.NoSuchBucket or S3Error.UserSuspended),
            NoSpaceException => false,
            _ => error is BackupException or CairnException or CryptographicException,
        };

    private static bool IsIoError(Exception error) =>
        error is BackupException { Code: ErrorCode.IoError } failure && !RemoteBucket.IsRefusal(failure);

    /// <summary>Whether the first pass has brought a key up to date, including its tags and locks.</summary>
    private bool WasCopied(string key)
    {
        bool wasSkipped = KeyHistories.CompareKeys(key, _resumedAfter) <= 0;
        return !wasSkipped && _retried.Count < MaxListedKeys && !_retried.Contains(key);
    }

    private KeyChecks GetFinalChecks(string key)
    {
        KeyChecks attributes = WasCopied(key) ? KeyChecks.None : KeyChecks.Attributes;
        KeyChecks content = _options.ComparesContent ? KeyChecks.Content : KeyChecks.None;
        return KeyChecks.Result | attributes | content;
    }

    private Task FinishCopyAsync(string key, KeyOutcome outcome, CancellationToken token)
    {
        if (outcome.Problem is not null && _retried.Count < MaxListedKeys)
        {
            _retried.Add(key);
        }

        _copiedKeys++;
        _run.SetCheckpoint(new OperationCheckpoint { Cursor = ByteString.CopyFromUtf8(key) });
        long percent = ExpectedKeys == 0 ? 0 : Math.Min(CopyPercent * _copiedKeys / ExpectedKeys, CopyPercent);
        Report(percent, $"copying: {_copiedKeys} keys examined");
        return Task.CompletedTask;
    }

    private async Task FinishComparisonAsync(string key, KeyOutcome outcome, CancellationToken token)
    {
        _found = _found with
        {
            Keys = _found.Keys + 1,
            Kept = _found.Kept + outcome.Kept,
            Unconfirmed = _found.Unconfirmed + outcome.Unconfirmed,
            ForeignKeys = _found.ForeignKeys + (outcome.HasForeignVersions ? 1 : 0),
            ChangedKeys = _found.ChangedKeys + (outcome.HasDiffered && WasCopied(key) ? 1 : 0),
            FailedKeys = _found.FailedKeys + (outcome.Problem is null ? 0 : 1),
        };
        long percent = CopyPercent + ((100 - CopyPercent) * _found.Keys / Math.Max(_copiedKeys, _found.Keys + 1));
        Report(percent, $"comparing: {_found.Keys} keys examined");
        if (outcome.Problem is null)
        {
            return;
        }

        if (_problems.Count < MaxListedKeys)
        {
            _problems.Add(new BucketCopyProblem(key, outcome.Problem));
        }

        if (Changes is not null)
        {
            await Changes.PostponeAsync(key, token);
        }
    }

    private void Report(long percent, string state)
    {
        BucketCopyResult totals = _keys.Totals;
        _run.Report(percent, total: 100, totals.Bytes);
        if (_time.GetElapsedTime(_notifiedAt) >= NoticeInterval)
        {
            _notifiedAt = _time.GetTimestamp();
            Notify($"operation {_run.Id} is {state}, {totals.Copied} versions copied");
        }
    }

    /// <summary>Processes the keys concurrently, and reports their outcomes one at a time in the order of the keys.</summary>
    private async Task RunPassAsync(
        string after,
        Func<string, KeyChecks> getChecks,
        Func<string, KeyOutcome, CancellationToken, Task> finish,
        CancellationToken token
    )
    {
        using var stopping = CancellationTokenSource.CreateLinkedTokenSource(token);
        using SemaphoreSlim slots = new(Concurrency);
        Queue<(string Key, Task<KeyOutcome> Work)> started = new();
        try
        {
            await foreach (KeyPair pair in ListAsync(after, token))
            {
                while (started.Count == Window || (started.Count > 0 && started.Peek().Work.IsCompleted))
                {
                    await FinishOldestAsync();
                }

                await slots.WaitAsync(token);
                started.Enqueue((pair.Key, CopyKeyAsync(pair, getChecks(pair.Key), slots, stopping.Token)));
            }

            while (started.Count > 0)
            {
                await FinishOldestAsync();
            }
        }
        finally
        {
            // Keys are still in progress only after an error, and nothing may be written once the run has ended.
            await stopping.CancelAsync();
            Task remaining = Task.WhenAll(started.Select(static entry => entry.Work));
            await remaining.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        async Task FinishOldestAsync()
        {
            (string key, Task<KeyOutcome> work) = started.Dequeue();
            await finish(key, await work, token);
        }
    }

    private async Task<KeyOutcome> CopyKeyAsync(
        KeyPair pair,
        KeyChecks checks,
        SemaphoreSlim slots,
        CancellationToken token
    )
    {
        try
        {
            KeyOutcome outcome = await _keys.CopyAsync(pair, checks, token);
            Volatile.Write(ref _consecutiveErrors, 0);
            return outcome;
        }
        catch (Exception e) when (IsErrorOfKey(e))
        {
            if (IsIoError(e) && Interlocked.Increment(ref _consecutiveErrors) >= MaxConsecutiveErrors)
            {
                throw;
            }

            return new KeyOutcome(HasDiffered: false, e.Message);
        }
        finally
        {
            slots.Release();
        }
    }

    private IAsyncEnumerable<KeyPair> ListAsync(string after, CancellationToken token)
    {
        if (!IsIncremental)
        {
            return MergeListingsAsync(after, token);
        }

        return Changes!.ListKeysAsync(after, token).Select(static key => new KeyPair(key, null, null));
    }

    /// <summary>Lists the keys that exist on either side.</summary>
    private async IAsyncEnumerable<KeyPair> MergeListingsAsync(
        string after,
        [EnumeratorCancellation] CancellationToken token
    )
    {
        await using IAsyncEnumerator<KeyHistory> originals = _source.ListAsync(after, token).GetAsyncEnumerator(token);
        await using IAsyncEnumerator<KeyHistory> copies = _destination
            .ListAsync(after, token)
            .GetAsyncEnumerator(token);
        bool hasOriginal = await originals.MoveNextAsync();
        bool hasCopy = await copies.MoveNextAsync();
        while (hasOriginal || hasCopy)
        {
            int order =
                hasOriginal && hasCopy ? KeyHistories.CompareKeys(originals.Current.Key, copies.Current.Key) : 0;
            KeyHistory? original = hasOriginal && order <= 0 ? originals.Current : null;
            KeyHistory? copy = hasCopy && order >= 0 ? copies.Current : null;
            yield return new KeyPair((original ?? copy)!.Key, original?.Versions ?? [], copy?.Versions ?? []);

            if (original is not null)
            {
                hasOriginal = await originals.MoveNextAsync();
            }

            if (copy is not null)
            {
                hasCopy = await copies.MoveNextAsync();
            }
        }
    }
}
