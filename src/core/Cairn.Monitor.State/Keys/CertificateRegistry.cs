using System.Collections.Immutable;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;

namespace Cairn.Monitor.State.Keys;

/// <summary>
/// The certificates that the monitors know of, so that an administrator can list them. It does not decide which are
/// valid: the map's <see cref="RevocationList"/> does, and certificates that were issued without the monitors are
/// missing here until they are renewed.
/// </summary>
public sealed class CertificateRegistry
{
    private const int MaxEntities = 30_000;
    private const int MaxValidPerEntity = 1000;

    /// <summary>The number of an entity's revoked certificates that are kept when it gets a new one.</summary>
    private const int MaxRevokedPerEntity = 8;

    private readonly ImmutableSortedDictionary<string, ImmutableArray<CertificateRecord>> _byEntity;

    private CertificateRegistry(ImmutableSortedDictionary<string, ImmutableArray<CertificateRecord>> byEntity) =>
        _byEntity = byEntity;

    public static CertificateRegistry Empty { get; } = Restore([]);

    /// <summary>All certificates, by entity and oldest first.</summary>
    public IEnumerable<CertificateRecord> All => _byEntity.Values.SelectMany(static records => records);

    public ImmutableArray<CertificateRecord> Of(string entity) => _byEntity.GetValueOrDefault(entity, []);

    public CertificateRecord? Find(string entity, ulong keyId) => Of(entity).FirstOrDefault(c => c.KeyId == keyId);

    internal static CertificateRegistry Restore(IEnumerable<CertificateRecord> records)
    {
        var groups = records.GroupBy(static record => record.Entity);
        var byEntity = groups.ToImmutableSortedDictionary(
            static group => group.Key,
            static group => group.ToImmutableArray(),
            StringComparer.Ordinal
        );
        return new CertificateRegistry(byEntity);
    }

    /// <summary>Whether another certificate of the entity can be added without exceeding a limit.</summary>
    /// <param name="keepsExisting">Whether the entity's other certificates stay valid.</param>
    internal bool HasRoom(string entity, bool keepsExisting, RevocationList revocations)
    {
        if (!_byEntity.ContainsKey(entity))
        {
            return _byEntity.Count < MaxEntities;
        }

        if (!keepsExisting)
        {
            return true;
        }

        int validCount = Of(entity).Count(record => !IsRevoked(record, revocations));
        return validCount < MaxValidPerEntity;
    }

    /// <summary>
    /// Adds a certificate, or replaces the one with the same key. The entity's oldest revoked certificates are dropped.
    /// </summary>
    internal CertificateRegistry With(CertificateRecord record, RevocationList revocations)
    {
        ImmutableArray<CertificateRecord> records = Of(record.Entity);
        var oldestRevoked = records.Where(c => IsRevoked(c, revocations)).SkipLast(MaxRevokedPerEntity);
        HashSet<ulong> droppedKeyIds = [.. oldestRevoked.Select(static c => c.KeyId), record.KeyId];

        records = records.RemoveAll(c => droppedKeyIds.Contains(c.KeyId)).Add(record);
        return new CertificateRegistry(_byEntity.SetItem(record.Entity, records));
    }

    internal CertificateRegistry Without(string entity) => new(_byEntity.Remove(entity));

    internal static bool IsRevoked(CertificateRecord record, RevocationList revocations) =>
        revocations.IsRevoked(record.Entity, record.Generation, record.KeyId);
}
