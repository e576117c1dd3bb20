# Prints FILE#ANCHOR for each heading of the Markdown files, by GitHub's rules for ASCII text.
FNR == 1 { is_code = 0 }
/^ *(```|~~~)/ { is_code = !is_code }
!is_code && sub(/^#+ +/, "") {
    sub(/ +#* *$/, "")
    gsub(/\]\([^)]*\)/, "")
    gsub(/[^A-Za-z0-9 _-]/, "")
    gsub(/ /, "-")
    anchor = FILENAME "#" tolower($0)
    repeats = seen[anchor]++
    print anchor (repeats ? "-" repeats : "")
}
