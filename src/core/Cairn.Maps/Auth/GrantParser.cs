using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;

namespace Cairn.Maps.Auth;

/// <summary>
/// Parses Ceph's capability syntax: <c>allow rw pool=a namespace=b, allow r</c>. Values may be quoted, and a space may
/// replace the equals sign. The profiles are <c>profile volumes pool=vms [volume=db]</c> with its variants (see
/// <see cref="VolumeAccess"/>), and those of <see cref="Role"/>. An invalid string grants nothing, because a partially
/// parsed capability could grant more than was intended.
/// </summary>
internal static class GrantParser
{
    private const string RestrictionSyntax = "pool=NAME, namespace=NAME, object_prefix=TEXT";

    private const string ProfileSyntax =
        "'profile volumes pool=NAME [volume=NAME]' "
        + "(or volumes-read-only, volumes-backup or volumes-admin) "
        + "or one of the profiles viewer, operator, pool-owner, osd-host, osd-provisioner, gateway, gateway-admin, "
        + "monitor-backup, service, volume-host and volume-host-issuer";

    /// <summary>
    /// Parses a list of clauses. An empty text is valid. If any clause is invalid, there are no grants.
    /// </summary>
    /// <param name="allowRestrictions">
    /// Whether grants can name a pool, namespace or prefix. True for OSD capabilities, false for monitor capabilities.
    /// </param>
    /// <param name="error">The parse error, phrased as the end of a sentence.</param>
    public static bool TryParse(string text, bool allowRestrictions, out ImmutableArray<Grant> grants, out string error)
    {
        grants = [];
        error = "";
        if (text.AsSpan().Trim().IsEmpty)
        {
            return true;
        }

        var parsed = ImmutableArray.CreateBuilder<Grant>();
        foreach (string clause in text.Split(',', ';'))
        {
            // A null separator splits at any white space.
            string[] words = clause.Split((char[]?)null, StringSplitOptions.RemoveEmptyEntries);
            Grant? grant = ParseGrant(words, allowRestrictions, ref error);
            if (grant is null)
            {
                return false;
            }

            parsed.Add(grant);
        }

        grants = parsed.ToImmutable();
        return true;
    }

    /// <summary>
    /// Parses one clause. If it is invalid, this method and those that it calls set the error and return null.
    /// </summary>
    private static Grant? ParseGrant(ReadOnlySpan<string> words, bool allowRestrictions, ref string error)
    {
        if (words.IsEmpty || words[0] != "profile")
        {
            return ParseAllow(words, allowRestrictions, ref error);
        }

        if (words.Length > 1 && IsRoleProfile(words[1]))
        {
            return ParseRoleProfile(words, isMonitor: !allowRestrictions, ref error);
        }

        return ParseVolumeProfile(words, ref error);
    }

    private static bool IsRoleProfile(string profile) =>
        profile
            is "osd-host"
                or "osd-provisioner"
                or "viewer"
                or "operator"
                or "pool-owner"
                or "volume-host"
                or "monitor-backup"
                or "service"
        || TakesUserArgument(profile);

    private static bool TakesUserArgument(string profile) => GetUserRole(profile) != Role.None;

    /// <summary>Returns the role of a profile that names a user, or none for any other profile.</summary>
    private static Role GetUserRole(string profile) =>
        profile switch
        {
            "gateway" => Role.Gateway,
            "gateway-admin" => Role.GatewayAdmin,
            "volume-host-issuer" => Role.VolumeHostIssuer,
            _ => Role.None,
        };

    /// <summary>Parses <c>allow PERMISSIONS [RESTRICTION...]</c>.</summary>
    private static Grant? ParseAllow(ReadOnlySpan<string> words, bool allowRestrictions, ref string error)
    {
        if (words.Length < 2 || words[0] != "allow")
        {
            error = $"expected 'allow' followed by r, w, x or *, found '{string.Join(' ', words!)}'";
            return null;
        }

        Access? access = ParseAccess(words[1]);
        if (access is null)
        {
            error = $"expected r, w, x or *, found '{words[1]}'";
            return null;
        }

        return ParseRestrictions(new Grant(access.Value), words[2..], allowRestrictions, ref error);
    }

    /// <summary>Adds restrictions to a grant. Each one is <c>KEY=VALUE</c> or the two words <c>KEY VALUE</c>.</summary>
    /// <returns>The restricted grant, or null after setting the error.</returns>
    private static Grant? ParseRestrictions(
        Grant grant,
        ReadOnlySpan<string> words,
        bool allowRestrictions,
        ref string error
    )
    {
        while (!words.IsEmpty)
        {
            (string key, string value, int wordCount) = ReadRestriction(words);

            // The word that ends the restriction is needed only for error messages.
            string trailingWord = words[wordCount - 1];

            // The check is inside the loop, because a grant without restrictions is valid either way.
            if (!allowRestrictions)
            {
                error = $"unexpected '{trailingWord}' after the permissions";
                return null;
            }

            Grant? restricted = value.Length == 0 ? null : ApplyRestriction(grant, key, Unquote(value));
            if (restricted is null)
            {
                error = $"expected {RestrictionSyntax}, found '{trailingWord}'";
                return null;
            }

            grant = restricted;
            if (Unquote(value).Length == 0)
            {
                grant = grant with { EmptyRestrictions = grant.EmptyRestrictions.Add(key) };
            }

            words = words[wordCount..];
        }

        return grant;
    }

    /// <summary>Reads the restriction at the start of the words. The value is empty if it is missing.</summary>
    private static (string Key, string Value, int WordCount) ReadRestriction(ReadOnlySpan<string> words)
    {
        string[] keyAndValue = words[0].Split('=', 2);
        string key = keyAndValue[0];
        if (keyAndValue.Length == 2)
        {
            return (key, keyAndValue[1], WordCount: 1);
        }

        if (words.Length > 1)
        {
            return (key, words[1], WordCount: 2);
        }

        return (key, "", WordCount: 1);
    }

    /// <summary>Parses <c>profile NAME [ARGUMENT]</c> for a profile that confers a role.</summary>
    /// <param name="isMonitor">Whether the clause is part of a mon capability rather than an osd capability.</param>
    /// <returns>The grant, or null after setting the error.</returns>
    private static Grant? ParseRoleProfile(ReadOnlySpan<string> words, bool isMonitor, ref string error)
    {
        string profile = words[1];
        if (profile == "pool-owner")
        {
            return ParsePoolOwnerProfile(words, isMonitor, ref error);
        }

        // Of the remaining profiles, only volume-host is also valid in an osd capability.
        bool isOnlyForMonitors = profile != "volume-host";
        if (isOnlyForMonitors && !isMonitor)
        {
            error = $"profile {profile} is a mon capability";
            return null;
        }

        if (TakesUserArgument(profile))
        {
            return ParseUserProfile(words, ref error);
        }

        if (words.Length > 2)
        {
            error = $"unexpected '{words[2]}' after profile {profile}";
            return null;
        }

        // The caller has checked the name with IsRoleProfile, so the default arm is never reached.
        return profile switch
        {
            "osd-host" => new Grant(Access.Read) { Role = Role.OsdHost },
            "osd-provisioner" => new Grant(Access.Read) { Role = Role.OsdHost | Role.OsdProvisioner },
            "viewer" => new Grant(Access.Read) { Role = Role.Viewer },
            "operator" => new Grant(Access.Read) { Role = Role.Viewer | Role.Operator },
            "monitor-backup" => new Grant(Access.None) { Role = Role.MonitorBackup },
            "service" => new Grant(Access.None) { Role = Role.Service },
            "volume-host" => CreateVolumeHostGrant(isMonitor),
            _ => null,
        };
    }

    private static Grant CreateVolumeHostGrant(bool isMonitor)
    {
        Access access = isMonitor ? Access.None : Access.Read | Access.Write;

        // No pool has an empty name, so only publications give this client access to objects.
        return new Grant(access, Pool: "") { Role = Role.VolumeHost };
    }

    /// <summary>Parses <c>profile pool-owner pool=NAME</c>.</summary>
    private static Grant? ParsePoolOwnerProfile(ReadOnlySpan<string> words, bool isMonitor, ref string error)
    {
        string? pool = GetValue(words, index: 2, "pool");
        if (words.Length != 3 || pool is null)
        {
            error = "expected 'profile pool-owner pool=NAME'";
            return null;
        }

        return new Grant(Access.Read | Access.Write, pool)
        {
            Role = Role.PoolOwner,
            VolumeAccess = isMonitor ? VolumeAccess.Manage : VolumeAccess.None,
        };
    }

    /// <summary>Parses a profile that names a user, such as <c>profile gateway user=NAME</c>.</summary>
    private static Grant? ParseUserProfile(ReadOnlySpan<string> words, ref string error)
    {
        string profile = words[1];
        string? user = GetValue(words, index: 2, "user");
        if (words.Length != 3 || user is null || !IsUserPattern(user))
        {
            error = $"expected 'profile {profile} user=client.NAME', where NAME may end with *";
            return null;
        }

        return new Grant(Access.None) { Role = GetUserRole(profile), User = user };
    }

    /// <summary>Whether the text is a client's name, or a pattern with a trailing <c>*</c> that matches one.</summary>
    private static bool IsUserPattern(string user)
    {
        string example = user.EndsWith('*') ? user[..^1] + "x" : user;
        return EntityName.TryParse(example, out EntityName name) && name.Type == EntityType.Client;
    }

    /// <summary>Parses <c>profile volumes pool=NAME [volume=NAME [id=ID]]</c> and its variants.</summary>
    /// <returns>The grant, or null after setting the error.</returns>
    private static Grant? ParseVolumeProfile(ReadOnlySpan<string> words, ref string error)
    {
        string profile = words.Length > 1 ? words[1] : "";
        bool isKnownProfile = GetVolumeAccess(profile) != VolumeAccess.None;

        // The arguments follow the two words "profile NAME" in a fixed order, and only the first is required.
        string? pool = GetValue(words, index: 2, "pool");
        string? volume = GetValue(words, index: 3, "volume");
        string? id = GetValue(words, index: 4, "id");
        bool hasValidArguments = words.Length switch
        {
            3 => pool is not null,
            4 => pool is not null && volume is not null,
            5 => pool is not null && volume is not null && id is not null && VolumeNames.IsValidId(id),
            _ => false,
        };

        if (!isKnownProfile || !hasValidArguments)
        {
            error = $"expected {ProfileSyntax}, found '{string.Join(' ', words.ToArray())}'";
            return null;
        }

        return CreateVolumeGrant(profile, pool, volume, id);
    }

    /// <summary>Creates the grant for one volume, or for all volumes of the pool if none is named.</summary>
    private static Grant CreateVolumeGrant(string profile, string? pool, string? volume, string? id)
    {
        VolumeAccess volumeAccess = GetVolumeAccess(profile);

        // The monitors add the ID when they store the capability. Without it, the grant covers no volume.
        string? ns = volume is null ? null : VolumeNamespace.GetName(id ?? "unresolved");
        Access access = volumeAccess == VolumeAccess.Read ? Access.Read : Access.Read | Access.Write;
        return new Grant(access, pool, ns)
        {
            VolumeAccess = volumeAccess,
            Role = profile == "volumes-backup" ? Role.VolumeBackup : Role.None,
        };
    }

    /// <summary>Returns the access that a volume profile gives, which is none for an unknown name.</summary>
    private static VolumeAccess GetVolumeAccess(string profile) =>
        profile switch
        {
            "volumes-read-only" or "volumes-backup" => VolumeAccess.Read,
            "volumes" => VolumeAccess.Use,
            "volumes-admin" => VolumeAccess.Manage,
            _ => VolumeAccess.None,
        };

    /// <summary>
    /// Returns the value of the word <c>KEY=VALUE</c> at an index. Returns null if there is no such word, or if its
    /// value is empty.
    /// </summary>
    private static string? GetValue(ReadOnlySpan<string> words, int index, string key)
    {
        string prefix = key + "=";
        if (index >= words.Length || !words[index].StartsWith(prefix, StringComparison.Ordinal))
        {
            return null;
        }

        string value = Unquote(words[index][prefix.Length..]);
        return value.Length > 0 ? value : null;
    }

    private static string Unquote(string value) => value.Trim('"', '\'');

    /// <summary>Returns the grant with one more restriction, or null if the key is unknown.</summary>
    private static Grant? ApplyRestriction(Grant grant, string key, string value) =>
        key switch
        {
            "pool" => grant with { Pool = value },
            "namespace" => grant with { Namespace = value },
            "object_prefix" => grant with { ObjectPrefix = value },
            _ => null,
        };

    /// <summary>Parses permissions such as <c>rw</c>. Returns null if a letter is unknown or repeated.</summary>
    private static Access? ParseAccess(string text)
    {
        if (text is "*" or "all")
        {
            return Access.All;
        }

        Access access = Access.None;
        foreach (char letter in text)
        {
            Access permission = letter switch
            {
                'r' => Access.Read,
                'w' => Access.Write,
                'x' => Access.Execute,
                _ => Access.None,
            };

            if (permission == Access.None || access.HasFlag(permission))
            {
                return null;
            }

            access |= permission;
        }

        return access;
    }
}
