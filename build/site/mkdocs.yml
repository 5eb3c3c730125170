# Zensical reads this, in .cache/docs. make_site.py adds `nav`, from the tables in docs/contents.md.
site_name: kukuri-sidecar
docs_dir: pages
site_dir: site
extra_css: [site.css]
theme:
  font: false # Web fonts would come from another host.
  icon: { logo: lucide/waypoints }
  features: [content.code.copy, content.tabs.link, navigation.footer, navigation.sections, navigation.tabs, search.highlight, toc.follow]
  palette:
    - { media: "(prefers-color-scheme: light)", scheme: default, toggle: { icon: lucide/sun, name: Dark } }
    - { media: "(prefers-color-scheme: dark)", scheme: slate, toggle: { icon: lucide/moon, name: Light } }
# Only what GitHub does too, so that pages and anchors are the same in both places.
markdown_extensions:
  - sane_lists
  - pymdownx.highlight
  - pymdownx.superfences
  - pymdownx.tabbed: { alternate_style: true } # make_site.py writes the tabs.
  - toc:
      permalink: true
      toc_depth: 4
      slugify: !!python/object/apply:pymdownx.slugs.slugify { kwds: { case: lower } }
plugins:
  - search
  - mkdocstrings:
      handlers:
        python:
          paths: [../../packages/python]
          options:
            filters: ["!^_"]
            inherited_members: true
            members_order: source
            separate_signature: true
            show_attribute_values: false
            show_bases: false
            show_if_no_docstring: true
            show_root_full_path: false
            show_root_heading: true
            show_signature_annotations: true
            show_source: false
            signature_crossrefs: true
            heading_level: 3
