using Cairn.Store.Engine;

namespace Cairn.Store.Index;

/// <summary>
/// Keeps disk reads out of the store's lock. A query is first run as a probe, in which the index only notes the pages
/// that it lacks. These are read without the lock, and the query is repeated. A query must therefore change nothing but
/// caches, and must tolerate records that seem to be missing while <see cref="IndexStore.HasMissed"/>.
/// </summary>
internal sealed class IndexReader(EngineContext engine)
{
    /// <summary>
    /// A query on a long chain of uncached clones finds only one more with each attempt. After this many attempts, it
    /// reads the remaining pages while it holds the lock.
    /// </summary>
    private const int MaxAttempts = 64;

    /// <summary>
    /// If fewer than one probe in this many misses, prefetching costs more than waiting for the disk.
    /// </summary>
    private const int RecentProbes = 2048;

    /// <summary>The page set of the last query that needed no page. Guarded by the store's lock.</summary>
    private PageSet? _spare;

    /// <summary>The number of probes until the last miss no longer counts as recent.</summary>
    private int _probesUntilMissExpires;

    public bool HasMissedRecently => _probesUntilMissExpires > 0;

    /// <summary>The number of reads that probes have caused. Guarded by the store's lock.</summary>
    public long Reads { get; private set; }

    /// <summary>Runs a query. The caller holds the lock, which is released while the disk is read.</summary>
    public TResult Query<TState, TResult>(TState state, Func<TState, TResult> query)
    {
        PageSet? pages = null;
        for (int attempt = 1; ; attempt++)
        {
            TResult result = Probe(ref pages, isBlocking: attempt > MaxAttempts, state, query);
            if (pages is null)
            {
                return result;
            }

            engine.StoreLock.RunUnlocked(pages.ReadMissing);
        }
    }

    /// <summary>
    /// Loads what a query needs into the caches, without blocking. The caller does not hold the lock.
    /// </summary>
    /// <returns>
    /// Null if everything is cached. The task never fails: the operation that follows reports any error.
    /// </returns>
    public Task? Prefetch<TState>(TState state, Func<TState, bool> query)
    {
        PageSet? pages = null;
        if (TryProbe(ref pages, state, query))
        {
            return null;
        }

        return new PendingPrefetch<TState>(this, pages!, state, query).Start();
    }

    /// <summary>
    /// Completes a scan, by alternating between a step under the lock and reading the pages that the step lacked. The
    /// caller does not hold the lock.
    /// </summary>
    public void Scan(IndexScan scan)
    {
        // One page set is kept for all steps, so that no step rereads a page that the previous one used.
        PageSet pages = RunScanStep(scan, pages: null);
        while (!scan.IsDone)
        {
            pages.ReadMissing();
            engine.StoreLock.YieldToWaiters();
            pages = RunScanStep(scan, pages);
        }

        pages.Dispose();
    }

    /// <summary>
    /// Runs one step of a scan under the lock, and returns the page set for the next. The first step has no set yet.
    /// </summary>
    private PageSet RunScanStep(IndexScan scan, PageSet? pages)
    {
        using (engine.StoreLock.Enter())
        {
            ThrowIfFailedOrClosed();
            PageSet stepPages = pages ?? TakeSparePageSet();
            try
            {
                RunWithPages(stepPages, isBlocking: false, scan, StepScan);
                return stepPages;
            }
            finally
            {
                RecordProbe(isMiss: false); // The pages that a scan lacks do not count as misses.
            }
        }
    }

    /// <inheritdoc cref="IndexStore.FindWindowStart(byte[], int)"/>
    public byte[] FindWindowStart(byte[] end, int leaves)
    {
        using (engine.StoreLock.Enter())
        {
            return Query((engine, end, leaves), static s => s.engine.Index.FindWindowStart(s.end, s.leaves));
        }
    }

    /// <returns>True, because a query needs a result.</returns>
    private bool StepScan(IndexScan scan)
    {
        engine.Index.Step(scan);
        return true;
    }

    /// <summary>Probes once for a prefetch. The caller does not hold the lock.</summary>
    /// <returns>
    /// False if pages are missing. If the store has failed, there is nothing left to read, so it is true.
    /// </returns>
    private bool TryProbe<TState>(ref PageSet? pages, TState state, Func<TState, bool> query)
    {
        using (engine.StoreLock.Enter())
        {
            try
            {
                Probe(ref pages, isBlocking: false, state, query);
                engine.Catalog.TrimCache();
                return pages is null;
            }
            catch (StoreFailedException)
            {
                return true;
            }
        }
    }

    /// <summary>
    /// Runs a query once. If it lacks index pages, its result must be discarded, and the caller reads them and probes
    /// again. The caller holds the lock.
    /// </summary>
    /// <param name="pages">
    /// Pass null at first. Afterward it is null if no page is missing, and otherwise the set to read and pass again.
    /// </param>
    /// <param name="isBlocking">Whether missing pages are read immediately, under the lock.</param>
    /// <param name="state">The argument of the query.</param>
    /// <param name="query">The query.</param>
    private TResult Probe<TState, TResult>(
        ref PageSet? pages,
        bool isBlocking,
        TState state,
        Func<TState, TResult> query
    )
    {
        ThrowIfFailedOrClosed();
        PageSet probePages = pages ?? TakeSparePageSet();
        try
        {
            return RunWithPages(probePages, isBlocking, state, query);
        }
        finally
        {
            RecordProbe(isMiss: probePages.HasMissing);

            // Leaving pages non-null is the only signal to the caller that the result is invalid.
            if (probePages.HasMissing)
            {
                pages = probePages;
            }
            else
            {
                KeepAsSpare(probePages);
                pages = null;
            }
        }
    }

    /// <summary>
    /// Runs a query while the index has a page set attached. The index looks for uncached pages in that set, and notes
    /// there which ones are missing. The caller holds the lock.
    /// </summary>
    private TResult RunWithPages<TState, TResult>(
        PageSet pages,
        bool isBlocking,
        TState state,
        Func<TState, TResult> query
    )
    {
        IndexStore index = engine.Index;
        long readsBefore = pages.Reads;
        index.Probe = pages;

        // A blocking set reads a missing page at once, instead of leaving it for a later attempt.
        pages.IsBlocking = isBlocking;
        try
        {
            return query(state);
        }
        catch (StoreFailedException e)
        {
            // A corrupt or unreadable index puts the whole store into the failed state.
            throw engine.Fail(e);
        }
        finally
        {
            index.Probe = null;
            Reads += pages.Reads - readsBefore;
        }
    }

    private void ThrowIfFailedOrClosed()
    {
        engine.ThrowIfFailed();
        if (engine.Index.IsDisposed)
        {
            throw new StoreFailedException("the store is closed");
        }
    }

    /// <summary>Updates <see cref="HasMissedRecently"/> after a probe.</summary>
    private void RecordProbe(bool isMiss) =>
        _probesUntilMissExpires = isMiss ? RecentProbes : Math.Max(_probesUntilMissExpires - 1, 0);

    private PageSet TakeSparePageSet()
    {
        PageSet pages = _spare ?? new PageSet(engine.TableFiles, engine.Buffers);
        _spare = null;
        return pages;
    }

    /// <summary>Releases the buffers of a page set, and keeps the empty set for the next query.</summary>
    private void KeepAsSpare(PageSet pages)
    {
        _spare = pages;
        if (!pages.IsEmpty)
        {
            pages.Dispose();
        }
    }

    /// <summary>
    /// Loads what a query needs into the cache. Running the query (a probe) shows which index pages it lacks. These are
    /// read in the background, and the query is run again, until it lacks none.
    /// </summary>
    private sealed class PendingPrefetch<TState>(
        IndexReader reader,
        PageSet pages,
        TState state,
        Func<TState, bool> query
    )
    {
        private readonly TaskCompletionSource _loaded = new();
        private int _attempts;

        /// <returns>A task that completes once no page is missing, or after <see cref="MaxAttempts"/> probes.</returns>
        public Task Start()
        {
            pages.ReadMissing(ProbeAgain);
            return _loaded.Task;
        }

        /// <summary>Runs whenever the missing pages have been read. They may lead the query to further pages.</summary>
        private void ProbeAgain()
        {
            PageSet? unreleasedPages = pages;
            bool isComplete = reader.TryProbe(ref unreleasedPages, state, query);
            _attempts++;
            if (!isComplete && _attempts < MaxAttempts)
            {
                pages.ReadMissing(ProbeAgain);
                return;
            }

            // A probe that lacked nothing has already released the pages, and has set the variable to null.
            unreleasedPages?.Dispose();
            _loaded.SetResult();
        }
    }
}
