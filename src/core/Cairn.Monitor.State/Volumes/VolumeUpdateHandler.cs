using Cairn.Maps.Auth;
using Cairn.Maps.Volumes;
using Option = Cairn.Maps.Wire.Option;

namespace Cairn.Monitor.State.Volumes;

/// <summary>Renames and grows volumes, and changes their I/O limits, lock mode and labels.</summary>
internal static class VolumeUpdateHandler
{
    /// <summary>
    /// A record has to fit into one omap operation, together with the entries that the completion of a job adds.
    /// </summary>
    private const int MaxSizeHistory = 5000;

    private const int MaxLabels = 32;

    /// <summary>Applies whichever of a new name, size, limits, lock mode and labels the update specifies.</summary>
    /// <returns>The result message.</returns>
    public static string Update(CatalogEditor editor, VolumeTarget target, VolumeUpdate update)
    {
        // The limits and the lock mode can be changed only by a manager, and everything else by any user.
        bool setsPolicy = update.HasOperationsPerSecond || update.HasBytesPerSecond || update.HasStrictLock;
        CatalogVolume volume = setsPolicy
            ? editor.Find(target, VolumeAccess.Manage, "change the limits or the lock mode of a volume")
            : editor.Find(target, VolumeAccess.Use, "change this volume");
        if (update.HasName)
        {
            editor.Require(VolumeAccess.Use, volume.Pool, id: null, "rename volumes");
            VolumeMoveHandler.RequireCanRename(editor, volume);
            volume = VolumeCreateHandler.ClaimNameFor(editor, volume, update.Name);
        }

        VolumeCommandHandler.RequireValidLimits(update.OperationsPerSecond, update.BytesPerSecond);
        volume = GrowIfRequested(editor, volume, update);
        volume = editor.Update(volume, record => ApplySettings(record, update));
        editor.Reply.Id = volume.Record.Id;
        return $"updated volume '{editor.GetPath(volume)}'";
    }

    /// <summary>Validates the labels, limits and lock mode of an update, and returns a copy with nothing else.</summary>
    public static VolumeUpdate CopySettings(VolumeUpdate settings)
    {
        VolumeCommandHandler.RequireValidLimits(settings.OperationsPerSecond, settings.BytesPerSecond);
        VolumeRecord labeled = new();
        SetLabels(labeled, settings.Labels);
        return new VolumeUpdate
        {
            OperationsPerSecond = settings.OperationsPerSecond,
            BytesPerSecond = settings.BytesPerSecond,
            StrictLock = settings.StrictLock,
            Labels = { labeled.Labels },
        };
    }

    /// <summary>Gives a promoted copy the settings of its source. It keeps its own labels too, if all fit.</summary>
    public static void InheritSettings(VolumeRecord record, VolumeUpdate settings)
    {
        if (MergeLabels(record, settings.Labels).Length > MaxLabels)
        {
            record.Labels.Clear();
        }

        ApplySettings(record, CopySettings(settings));
    }

    /// <summary>Applies the update's new size or size increment, if any, and returns the stored volume.</summary>
    private static CatalogVolume GrowIfRequested(CatalogEditor editor, CatalogVolume volume, VolumeUpdate update)
    {
        if (update.HasSize)
        {
            return Grow(editor, volume, update.Size);
        }

        if (update.HasSizeIncrement)
        {
            // The increment is capped so that the sum cannot overflow. Grow refuses a size that is too large.
            ulong increment = Math.Min(update.SizeIncrement, VolumeNames.MaxSize);
            return Grow(editor, volume, volume.Record.Size + increment);
        }

        return volume;
    }

    /// <summary>Requires that the record has room for another change of size.</summary>
    public static void RequireSizeHistoryCapacity(CatalogView view, CatalogVolume volume)
    {
        if (volume.Record.SizeHistory.Count >= MaxSizeHistory)
        {
            throw new VolumeRefusedException(
                ErrorCode.LimitExceeded,
                $"volume '{view.GetPath(volume)}' already has snapshots of {MaxSizeHistory} different sizes; "
                    + "remove some snapshots first"
            );
        }
    }

    /// <summary>Increases the size of a volume, and returns the stored volume. A smaller size is refused.</summary>
    private static CatalogVolume Grow(CatalogEditor editor, CatalogVolume volume, ulong requestedSize)
    {
        VolumeRefusedException.ThrowIf(VolumeNames.ValidateSize(requestedSize));
        editor.RequireConsistent(volume);
        editor.RequirePrimary(volume);

        ulong size = VolumeNames.AlignSize(requestedSize);
        if (size < volume.Record.Size)
        {
            throw new VolumeRefusedException(
                ErrorCode.ConfirmationRequired,
                $"cannot shrink volume '{editor.GetPath(volume)}' from {volume.Record.Size} bytes: "
                    + $"data beyond byte {size} would be lost; use --allow-shrink to proceed"
            );
        }

        editor.RequireNoUnfinishedShrink(volume);
        RequireSizeHistoryCapacity(editor, volume);

        // The fence makes the OSDs reject reads until each client has fetched the new size. It also creates a new map
        // epoch, which reveals if the monitors later revert to an older state.
        editor.FenceReaders(volume);

        // A previous size is recorded only for a shrink, which leaves objects beyond the new end.
        return editor.Resize(volume, size, previousSize: 0);
    }

    private static void ApplySettings(VolumeRecord record, VolumeUpdate update)
    {
        if (update.HasName)
        {
            record.Name = update.Name;
        }

        if (update.HasOperationsPerSecond)
        {
            record.OperationsPerSecond = update.OperationsPerSecond;
        }

        if (update.HasBytesPerSecond)
        {
            record.BytesPerSecond = update.BytesPerSecond;
        }

        if (update.HasStrictLock)
        {
            record.StrictLock = update.StrictLock;
        }

        SetLabels(record, update.Labels);
    }

    /// <summary>Merges changes into the labels of a record, which stay sorted by name.</summary>
    /// <param name="changes">
    /// The labels to set. The last one of each name counts, and an empty value removes the label.
    /// </param>
    private static void SetLabels(VolumeRecord record, IReadOnlyCollection<Option> changes)
    {
        Option[] labels = MergeLabels(record, changes);
        if (labels.Length > MaxLabels)
        {
            throw new VolumeRefusedException(
                ErrorCode.InvalidArgument,
                $"a volume can have at most {MaxLabels} labels"
            );
        }

        if (!changes.All(IsValidLabel))
        {
            throw new VolumeRefusedException(
                ErrorCode.InvalidArgument,
                "a label's name must contain only letters, digits, '-', '_', '.' and '/', its value must be printable, "
                    + $"and each must be at most {VolumeCommandHandler.MaxTextLength} characters long"
            );
        }

        record.Labels.Clear();
        record.Labels.AddRange(labels);
    }

    /// <summary>Returns the labels with the changes applied, sorted by name and without empty values.</summary>
    private static Option[] MergeLabels(VolumeRecord record, IReadOnlyCollection<Option> changes)
    {
        SortedDictionary<string, string> values = new(StringComparer.Ordinal);
        foreach (Option label in record.Labels)
        {
            values.TryAdd(label.Name, label.Value);
        }

        foreach (Option change in changes)
        {
            values[change.Name] = change.Value;
        }

        // The labels are new messages, so that unknown fields in the caller's messages do not enter the record.
        return values
            .Where(static label => label.Value.Length > 0)
            .Select(static label => new Option { Name = label.Key, Value = label.Value })
            .ToArray();
    }

    private static bool IsValidLabel(Option label) =>
        label.Name.Length is > 0 and <= VolumeCommandHandler.MaxTextLength
        && label.Name.All(static c => char.IsAsciiLetterOrDigit(c) || c is '-' or '_' or '.' or '/')
        && VolumeCommandHandler.IsValidText(label.Value);
}
