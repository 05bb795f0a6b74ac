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

    /// <param name="allowRestrictions">
    /// Whether grants can name a pool, namespace or prefix. True for OSD capabilities, false for monitor capabilities.
    /// </param>
    /// <param name="error">The parse error, phrased as the end of a sentence.</param>
    public static bool TryParse(string text, bool allowRestrictions, out ImmutableArray<Grant> grants, out string error)
    {
        var parsed = ImmutableArray.CreateBuilder<Grant>();
        grants = [];
        error = "";
        foreach (string part in text.Split(',', ';'))
        {
            string[] words = part.Split((char[]?)null, StringSplitOptions.RemoveEmptyEntries);
            if (words.Length == 0 && text.AsSpan().Trim().IsEmpty)
            {
                continue;
            }

            if (ParseGrant(words, allowRestrictions, ref error) is not { } grant)
            {
                return false;
            }

            parsed.Add(grant);
        }

        grants = parsed.ToImmutable();
        return true;
    }

    private static Grant? ParseGrant(ReadOnlySpan<string> words, bool allowRestrictions, ref string error)
    {
        if (
            words
            is [
                "profile",
                "osd-host"
                or "viewer"
                or "operator"
                or "pool-owner"
                or "gateway"
                or "volume-host"
                or "volume-host-issuer",
                ..,
            ]
        )
        {
            return ParseRole(words, isMonitor: !allowRestrictions, ref error);
        }

        if (words.Length > 0 && words[0] == "profile")
        {
            return ParseProfile(words, ref error);
        }

        if (words.Length < 2 || words[0] != "allow")
        {
            error = $"expected 'allow' followed by r, w, x or *, found '{string.Join(' ', words!)}'";
            return null;
        }

        if (ParseAccess(words[1]) is not { } access)
        {
            error = $"expected r, w, x or *, found '{words[1]}'";
            return null;
        }

        var grant = new Grant(access);
        for (int at = 2; at < words.Length; at++)
        {
            string key = words[at].Split('=')[0];
            string? value =
                words[at].Length > key.Length ? words[at][(key.Length + 1)..]
                : at + 1 < words.Length ? words[++at]
                : null;
            if (
                !allowRestrictions
                || string.IsNullOrEmpty(value)
                || ApplyRestriction(grant, key, value.Trim('"', '\'')) is not { } restricted
            )
            {
                error = allowRestrictions
                    ? $"expected {RestrictionSyntax}, found '{words[at]}'"
                    : $"unexpected '{words[at]}' after the permissions";
                return null;
            }

            grant = restricted;
        }

        return grant;
    }

    private static Grant? ParseRole(ReadOnlySpan<string> words, bool isMonitor, ref string error)
    {
        Grant? grant = (words[1], words.Length, isMonitor) switch
        {
            ("osd-host", 2, true) => new Grant(Access.Read) { Role = Role.OsdHost },
            ("viewer", 2, true) => new Grant(Access.Read) { Role = Role.Viewer },
            ("operator", 2, true) => new Grant(Access.Read) { Role = Role.Viewer | Role.Operator },
            ("pool-owner", 3, _) when GetValue(words, 2, "pool") is { } pool => new Grant(
                Access.Read | Access.Write,
                pool
            )
            {
                Role = Role.PoolOwner,
                VolumeAccess = isMonitor ? VolumeAccess.Manage : VolumeAccess.None,
            },
            ("gateway" or "volume-host-issuer", 3, true)
                when GetValue(words, 2, "user") is { } user && IsUserPattern(user) => new Grant(Access.None)
            {
                Role = words[1] == "gateway" ? Role.Gateway : Role.VolumeHostIssuer,
                User = user,
            },
            // No pool has an empty name, so only publications give this client access to objects.
            ("volume-host", 2, _) => new Grant(isMonitor ? Access.None : Access.Read | Access.Write, Pool: "")
            {
                Role = Role.VolumeHost,
            },
            _ => null,
        };
        error =
            grant is not null ? error
            : words[1] == "pool-owner" ? "expected 'profile pool-owner pool=NAME'"
            : !isMonitor && words[1] != "volume-host" ? $"profile {words[1]} is a mon capability"
            : words[1] is "gateway" or "volume-host-issuer"
                ? $"expected 'profile {words[1]} user=client.NAME', where NAME may end with *"
            : $"unexpected '{words[2]}' after profile {words[1]}";
        return grant;
    }

    private static bool IsUserPattern(string user) =>
        EntityName.TryParse(user.EndsWith('*') ? user[..^1] + "x" : user, out EntityName name)
        && name.Type == EntityType.Client;

    private static string? GetValue(ReadOnlySpan<string> words, int at, string key) =>
        at < words.Length
        && words[at].StartsWith(key + "=", StringComparison.Ordinal)
        && words[at][(key.Length + 1)..].Trim('"', '\'') is { Length: > 0 } value
            ? value
            : null;

    private static Grant? ParseProfile(ReadOnlySpan<string> words, ref string error)
    {
        VolumeAccess access = (words.Length > 1 ? words[1] : "") switch
        {
            "volumes-read-only" or "volumes-backup" => VolumeAccess.Read,
            "volumes" => VolumeAccess.Use,
            "volumes-admin" => VolumeAccess.Manage,
            _ => VolumeAccess.None,
        };
        (string? pool, string? volume, string? id) = (
            GetValue(words, 2, "pool"),
            GetValue(words, 3, "volume"),
            GetValue(words, 4, "id")
        );
        if (
            access == VolumeAccess.None
            || pool is null
            || words.Length
                != (
                    volume is null ? 3
                    : id is null ? 4
                    : 5
                )
            || (id is not null && !VolumeNames.IsValidId(id))
        )
        {
            error =
                "expected 'profile volumes pool=NAME [volume=NAME]' (or volumes-read-only, volumes-backup or volumes-admin) "
                + "or one of the profiles viewer, operator, pool-owner, osd-host, gateway, volume-host and volume-host-issuer, "
                + $"found '{string.Join(' ', words!)}'";
            return null;
        }

        // The monitors add the ID when they store the capability. Without it, the grant covers no volume.
        string? ns = volume is null ? null : VolumeNamespace.GetName(id ?? "unresolved");
        return new Grant(access == VolumeAccess.Read ? Access.Read : Access.Read | Access.Write, pool, ns)
        {
            VolumeAccess = access,
            Role = words[1] == "volumes-backup" ? Role.VolumeBackup : Role.None,
        };
    }

    private static Grant? ApplyRestriction(Grant grant, string key, string value) =>
        key switch
        {
            "pool" => grant with { Pool = value },
            "namespace" => grant with { Namespace = value },
            "object_prefix" => grant with { ObjectPrefix = value },
            _ => null,
        };

    private static Access? ParseAccess(string text)
    {
        if (text is "*" or "all")
        {
            return Access.All;
        }

        Access access = Access.None;
        foreach (char letter in text)
        {
            Access one = letter switch
            {
                'r' => Access.Read,
                'w' => Access.Write,
                'x' => Access.Execute,
                _ => Access.None,
            };
            if (one == Access.None || access.HasFlag(one))
            {
                return null;
            }

            access |= one;
        }

        return access;
    }
}
