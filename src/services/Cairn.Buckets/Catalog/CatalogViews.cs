namespace Cairn.Buckets.Catalog;

/// <summary>Keeps a view of the catalog current, and keeps as much of its cache as the log allows.</summary>
internal sealed class CatalogViews
{
    private readonly CairnClient _client;
    private readonly PoolContext _pool;
    private readonly CatalogReader _reader;

    /// <summary>Refreshes run one after the other, so the following fields need no lock.</summary>
    private readonly SharedRun<S3CatalogView> _refresh;

    private S3CatalogView? _view;
    private CatalogGeneration _generation;

    /// <summary>The version of the catalog's object at the view's position, or null if only mirrors have shown that.</summary>
    private ObjectVersion? _version;

    public CatalogViews(CairnClient client, PoolContext pool, CatalogReader reader)
    {
        _client = client;
        _pool = pool;
        _reader = reader;
        _refresh = new SharedRun<S3CatalogView>(RefreshAsync);
    }

    private CatalogGeneration Generation => CatalogGeneration.Of(_client.Map, _pool.PoolId);

    public Task<S3CatalogView> GetAsync() => _refresh.RunAsync();

    private async Task<S3CatalogView> RefreshAsync()
    {
        // Some cached records can be newer than the view, so a rollback to exactly its version must discard them too.
        bool hasSameVersion = _version is ObjectVersion version && await _reader.HasVersionAsync(version);
        CatalogGeneration generation = Generation;
        if (hasSameVersion && generation == _generation)
        {
            return _view!;
        }

        string position = _view?.Position ?? "";
        CatalogReading log = await _reader.ReadAsync(
            read => CatalogLog.ReadSince(read, position, CatalogLog.Length),
            CancellationToken.None
        );

        List<LoggedChange>? changes = generation == _generation ? FindChanges(log) : null;
        if (changes is [])
        {
            _version = log.Version ?? _version;
            return _view!;
        }

        CatalogCache cache = changes is null ? new CatalogCache(log.Position) : _view!.Cache;
        cache.Apply(changes ?? []);

        _generation = generation;
        _version = log.Version;
        _view = new S3CatalogView(_reader, cache, log.Position);
        return _view;
    }

    /// <summary>Returns all changes since the current view, or null if they are unknown.</summary>
    private List<LoggedChange>? FindChanges(CatalogReading log)
    {
        if (_view is null)
        {
            return null;
        }

        if (log.Position == _view.Position)
        {
            bool wasWrittenDirectly = log.Version is not null && _version is not null && log.Version != _version;
            return wasWrittenDirectly ? null : [];
        }

        // A mirror has no log, so its changes are always unknown.
        List<LoggedChange>? changes = CatalogLog.ParseSince(log.Output, _view.Position, log.Position);
        bool reachesHead = changes is not null && changes[^1].Position == log.Position;
        return reachesHead ? changes : null;
    }
}
