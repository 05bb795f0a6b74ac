using Cairn.Common;
using Cairn.Security;

namespace Cairn.Admin.Web;

/// <summary>
/// Ensures that a login link, or an attempt at single sign-on, is used only once and only while it is recent. It is
/// thread-safe.
/// </summary>
internal sealed class UsedLogins(TimeProvider time)
{
    private const int MaxLoginsPerKey = 100;

    private static readonly TimeSpan Lifetime = TimeSpan.FromMinutes(10);

    /// <summary>This exceeds the lifetime, which is measured on a clock that can be set back.</summary>
    private static readonly TimeSpan Retention = 2 * Lifetime;

    private readonly long _started = time.GetTimestamp();
    private readonly List<UsedLogin> _used = [];

    /// <summary>Records the use of a login.</summary>
    /// <param name="owner">
    /// The limit applies to each key, so that a stolen key cannot use up the logins of the key that replaces it.
    /// </param>
    /// <returns>Null if it has been recorded. Otherwise a predicate that says why not, such as "has expired".</returns>
    /// <exception cref="AdminException">The owner has logged in too often.</exception>
    public string? TryUse(Credential owner, string nonce, DateTimeOffset issued)
    {
        TimeSpan age = time.GetUtcNow() - issued;
        if (age < TimeSpan.Zero)
        {
            return "is from a host whose clock is ahead";
        }

        // Uses are remembered only in memory, so a login that is older than this process may have been used.
        if (age > Lifetime || age > time.GetElapsedTime(_started))
        {
            return "has expired, or is older than the console";
        }

        lock (_used)
        {
            _used.RemoveAll(used => time.GetElapsedTime(used.Timestamp) > Retention);
            if (_used.Exists(used => used.Nonce == nonce))
            {
                return "has already been used";
            }

            int usedByOwner = _used.Count(used => used.Owner == owner.Name && used.KeyId == owner.KeyId);
            if (usedByOwner >= MaxLoginsPerKey)
            {
                throw new AdminException(
                    ErrorCode.LimitExceeded,
                    $"{owner.Name} has logged in too often; try again later"
                );
            }

            _used.Add(new UsedLogin(owner.Name, owner.KeyId, nonce, time.GetTimestamp()));
            return null;
        }
    }

    private readonly record struct UsedLogin(EntityName Owner, ulong KeyId, string Nonce, long Timestamp);
}
