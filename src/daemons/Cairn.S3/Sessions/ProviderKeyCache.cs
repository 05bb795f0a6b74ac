using System.Diagnostics.CodeAnalysis;
using Microsoft.IdentityModel.Tokens;

namespace Cairn.S3.Sessions;

/// <summary>
/// Caches the keys of the identity providers. Anyone can send a token with an unknown key ID, so a provider is asked at
/// most once in ten seconds, however many requests need it. It is thread-safe.
/// </summary>
/// <param name="getKeys">Throws an IOException if the keys are unavailable.</param>
/// <param name="reportFailure">Is given the activity that has failed, for each request that it affects.</param>
internal sealed class ProviderKeyCache(
    Func<ProviderRecord, Task<SecurityKey[]>> getKeys,
    Action<string, Exception> reportFailure,
    TimeProvider time
)
{
    private const int CachedProviders = 256;

    private static readonly TimeSpan RetryInterval = TimeSpan.FromSeconds(10);

    /// <summary>A key that its provider has withdrawn is accepted for this long.</summary>
    private static readonly TimeSpan RefreshInterval = TimeSpan.FromMinutes(5);

    /// <summary>Keys stay in use for this long if their provider is unavailable.</summary>
    private static readonly TimeSpan MaxAge = TimeSpan.FromHours(24);

    private readonly Lock _gate = new();
    private readonly BoundedCache<Attempt> _attempts = new(CachedProviders);

    /// <summary>
    /// Returns the keys of a provider. They are refreshed first if they are old, or lack the wanted key.
    /// </summary>
    /// <param name="keyId">The key that a token names, or empty.</param>
    /// <exception cref="S3Exception">The provider is unavailable, and that key is not cached.</exception>
    public async Task<SecurityKey[]> GetAsync(ProviderRecord provider, string keyId, CancellationToken token)
    {
        Outcome outcome = await FindOrStart(provider, keyId).WaitAsync(token);
        if (outcome.Failure is null)
        {
            return outcome.Keys;
        }

        reportFailure($"get the keys of the identity provider '{provider.Name}'", outcome.Failure);
        bool isUsable = outcome.Has(keyId) && time.GetElapsedTime(outcome.Received) < MaxAge;

        // The reason is not for an anonymous client, because it describes the internal network.
        Require(
            isUsable,
            IDPCommunicationError,
            "The keys of the provider are unavailable. 'cairn health' has the reason."
        );
        return outcome.Keys;
    }

    private Task<Outcome> FindOrStart(ProviderRecord provider, string keyId)
    {
        lock (_gate)
        {
            Attempt? latest = _attempts.Find(provider.Name);

            // The keys of a provider are forgotten when its record changes.
            Attempt? known = latest is not null && latest.Provider.Equals(provider) ? latest : null;
            if (known is not null && !known.Outcome.IsCompleted)
            {
                return CanSkipWait(known.Previous, keyId) ? Task.FromResult(known.Previous) : known.Outcome;
            }

            Outcome? previous = known?.Outcome.IsCompletedSuccessfully == true ? known.Outcome.Result : null;
            if (previous is not null && !IsRefreshDue(previous, keyId))
            {
                return Task.FromResult(previous);
            }

            // The attempt runs outside of the lock. It cannot be canceled, because requests share it.
            Task<Outcome> started = Task.Run(() => RefreshAsync(provider, previous));
            _attempts.Add(provider.Name, new Attempt(provider, started, previous));
            return started;
        }
    }

    private bool IsSufficient(Outcome outcome, string keyId) =>
        outcome.Has(keyId) && time.GetElapsedTime(outcome.Received) < RefreshInterval;

    private bool IsRefreshDue(Outcome outcome, string keyId) =>
        !IsSufficient(outcome, keyId) && time.GetElapsedTime(outcome.Ended) >= RetryInterval;

    /// <summary>Whether a request does not need the attempt in progress, or that one will probably fail too.</summary>
    private bool CanSkipWait([NotNullWhen(true)] Outcome? previous, string keyId) =>
        previous is not null && (IsSufficient(previous, keyId) || previous.Failure is not null);

    private async Task<Outcome> RefreshAsync(ProviderRecord provider, Outcome? previous)
    {
        try
        {
            SecurityKey[] keys = await getKeys(provider);
            long now = time.GetTimestamp();
            return new Outcome(keys, Received: now, Ended: now, Failure: null);
        }
        catch (IOException e)
        {
            long now = time.GetTimestamp();
            return new Outcome(previous?.Keys ?? [], previous?.Received ?? now, Ended: now, Failure: e);
        }
    }

    private sealed record Attempt(ProviderRecord Provider, Task<Outcome> Outcome, Outcome? Previous);

    /// <param name="Keys">Those of the last attempt that has succeeded.</param>
    /// <param name="Received">The timestamp of that attempt.</param>
    /// <param name="Ended">The timestamp of this attempt.</param>
    private sealed record Outcome(SecurityKey[] Keys, long Received, long Ended, IOException? Failure)
    {
        public bool Has(string keyId) => Keys.Any(key => keyId == "" || key.KeyId == keyId);
    }
}
